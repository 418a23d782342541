// Calls xds:///greeting 2,000 times a second until Ctrl-C, and says who answers and what fails.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"
	_ "google.golang.org/grpc/xds"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func main() {
	running, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	channel, err := grpc.NewClient("xds:///greeting", grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	var calls, failed atomic.Int64
	var seen sync.Map
	var callers sync.WaitGroup
	began := time.Now()
	for range 32 {
		callers.Go(func() {
			for running.Err() == nil {
				time.Sleep(time.Until(began.Add(time.Duration(calls.Add(1)) * time.Second / 2000)))
				if instance, err := greet(channel); err != nil {
					failed.Add(1)
					fmt.Println("Greet fails:", err)
				} else if _, known := seen.LoadOrStore(instance, true); !known {
					fmt.Println("answered by", instance)
				}
			}
		})
	}
	callers.Wait()
	rate := float64(calls.Load()) / time.Since(began).Seconds()
	fmt.Printf("%d calls, %.0f a second, %d failed\n", calls.Load(), rate, failed.Load())
}

// A name and a greeting both begin with a string, as a StringValue does.
func greet(channel *grpc.ClientConn) (string, error) {
	call, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	var answer wrapperspb.StringValue
	var from peer.Peer
	err := channel.Invoke(call, "/greeting.Greeter/Greet", wrapperspb.String("Go"), &answer, grpc.Peer(&from))
	if err != nil {
		return "", err
	}
	if answer.Value != "Hello, Go!" {
		return "", fmt.Errorf("it says %q", answer.Value)
	}
	return "greeting-" + strings.ReplaceAll(from.Addr.String(), ":", "-"), nil
}
