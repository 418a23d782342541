// Runs grpc-go's interoperability server or, given a gateway's address, the cases that need no cloud account.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/interop"
	testing "google.golang.org/grpc/interop/grpc_testing"
)

func main() {
	if len(os.Args) > 1 {
		runCases(os.Args[1])
		return
	}
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	server := grpc.NewServer()
	testing.RegisterTestServiceServer(server, interop.NewTestServer())
	fmt.Println(socket.Addr())
	log.Fatal(server.Serve(socket))
}

// A case that fails ends the process.
func runCases(address string) {
	plaintext := grpc.WithTransportCredentials(insecure.NewCredentials())
	channel, err := grpc.NewClient(address, plaintext, grpc.WithAuthority("interop"), grpc.WithNoProxy())
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	cases := []func(context.Context, testing.TestServiceClient, ...grpc.CallOption){
		interop.DoEmptyUnaryCall,
		interop.DoLargeUnaryCall,
		interop.DoClientStreaming,
		interop.DoServerStreaming,
		interop.DoPingPong,
		interop.DoEmptyStream,
		interop.DoTimeoutOnSleepingServer,
		interop.DoCancelAfterBegin,
		interop.DoCancelAfterFirstResponse,
		interop.DoCustomMetadata,
		interop.DoStatusCodeAndMessage,
		interop.DoSpecialStatusMessage,
	}
	for _, run := range cases {
		run(ctx, testing.NewTestServiceClient(channel))
	}
	interop.DoUnimplementedMethod(ctx, channel)
	interop.DoUnimplementedService(ctx, testing.NewUnimplementedServiceClient(channel))
	fmt.Println(len(cases)+2, "cases passed")
}
