package synod_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	synod "github.com/synod-db/synod/sdk/go"
)

const (
	patience = time.Minute
	trace    = "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01"
)

var ctx = context.Background()

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func errOf[T any](_ T, err error) error { return err }

func is(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got the error %v, want %v", err, want)
	}
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func eventually(t *testing.T, condition func() bool) {
	t.Helper()
	for start := time.Now(); !condition(); time.Sleep(50 * time.Millisecond) {
		if time.Since(start) > patience {
			t.Fatal("the condition did not become true")
		}
	}
}

func connect(t *testing.T, config synod.Config, endpoints ...string) *synod.Client {
	config.Endpoints = endpoints
	client := must(synod.New(config))
	t.Cleanup(client.Close)
	return client
}

func post(client *http.Client, url, body string, result any) {
	response := must(client.Post(url, "application/json", strings.NewReader(body)))
	defer response.Body.Close()
	must(0, json.NewDecoder(response.Body).Decode(result))
}

// concurrently calls f with 0 to n-1, on four goroutines.
func concurrently(n int, f func(int)) {
	var group sync.WaitGroup
	for first := range 4 {
		group.Go(func() {
			for i := first; i < n; i += 4 {
				f(i)
			}
		})
	}
	group.Wait()
}

// workUntil runs a worker until the condition holds, and waits for it to stop.
func workUntil(t *testing.T, queue synod.Queue, condition func() bool, handler synod.Handler) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- queue.Work(ctx, synod.WorkOptions{Slots: 4, TTL: 30 * time.Second}, handler) }()
	eventually(t, condition)
	stop()
	is(t, <-done, nil)
}

// tally closes the channel and counts each of its values.
func tally[T comparable](values chan T) map[T]int {
	close(values)
	counts := map[T]int{}
	for value := range values {
		counts[value]++
	}
	return counts
}
