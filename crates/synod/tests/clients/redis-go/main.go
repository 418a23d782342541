// go-redis: counters, WATCH, scripts, a stream with a group, and messages. redsync: a lock.
// rueidis: commands on keys of different slots, and its client-side cache.
//
// The first argument is the library; the others are in redis_clients.rs.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

var (
	library, port, client, work, stop = os.Args[1], os.Args[2], os.Args[3], os.Args[4], os.Args[5]

	ctx = context.Background()
	// Of four partitions each has one of these.
	tags = []string{"a", "b", "c", "d"}
)

func main() {
	time.AfterFunc(5*time.Minute, func() { log.Fatal("nobody has told it to stop") })
	r := redis.NewUniversalClient(&redis.UniversalOptions{
		Addrs:         addresses(),
		MasterName:    map[string]string{"sentinel": "mymaster"}[client],
		IsClusterMode: client == "cluster",
		MaxRetries:    -1,
		ReadTimeout:   time.Minute,
	})
	switch {
	case library == "redsync":
		locks(r)
	case client == "caching":
		cacheReads()
	case library == "rueidis":
		detectMode()
	case work == "exact":
		exact(r)
	default:
		acknowledged(r)
	}
	fmt.Println("all held")
}

func exact(r redis.UniversalClient) {
	news, watched := key("a", "news"), key("b", "watched")
	subscriber := r.Subscribe(ctx, news)
	must(subscriber.Receive(ctx))
	hear := func(text string) {
		must(r.Publish(ctx, news, text).Result())
		expect("a message", text, must(subscriber.ReceiveMessage(ctx)).Payload)
	}
	hear("first")
	must(r.Set(ctx, watched, 0, 0).Result())
	for _, tag := range tags {
		must(r.XGroupCreateMkStream(ctx, key(tag, "stream"), "group", "$").Result())
	}
	add := redis.NewScript("return redis.call('hincrby', KEYS[1], 'sum', ARGV[1])")
	count := rounds(func(n int64, tag string) error {
		expect("a counter", n, must(r.Incr(ctx, key(tag, "count")).Result()))
		expect("a script", 2*n, must(add.Run(ctx, r, []string{key(tag, "hash")}, 2).Int64()))
		pipe := r.TxPipeline()
		length, score := pipe.RPush(ctx, key(tag, "list"), n), pipe.ZIncrBy(ctx, key(tag, "board"), 1, "ann")
		must(pipe.Exec(ctx))
		expect("a list", n, length.Val())
		expect("a score", float64(n), score.Val())
		passThrough(r, key(tag, "stream"), n)
		return addWatched(r, watched)
	})
	expect("counted under WATCH", count*int64(len(tags)), must(r.Get(ctx, watched).Int64()))
	for _, tag := range tags {
		expect("entries", count, must(r.XLen(ctx, key(tag, "stream")).Result()))
		expect("pending", 0, must(r.XPending(ctx, key(tag, "stream"), "group").Result()).Count)
	}
	hear("last")
}

// An entry goes to a reader that may be waiting already.
func passThrough(r redis.UniversalClient, stream string, n int64) {
	added := make(chan string)
	go func() { added <- must(r.XAdd(ctx, &redis.XAddArgs{Stream: stream, Values: []any{"n", n}}).Result()) }()
	wanted := redis.XReadGroupArgs{Group: "group", Consumer: "ann", Streams: []string{stream, ">"}}
	entries := must(r.XReadGroup(ctx, &wanted).Result())[0].Messages
	expect("entries read", 1, len(entries))
	expect("an entry", <-added, entries[0].ID)
	expect("its receipt", 1, must(r.XAck(ctx, stream, "group", entries[0].ID).Result()))
}

func addWatched(r redis.UniversalClient, counter string) error {
	for {
		err := r.Watch(ctx, func(tx *redis.Tx) error {
			pipe := tx.TxPipeline()
			pipe.Set(ctx, counter, must(tx.Get(ctx, counter).Int64())+1, 0)
			_, err := pipe.Exec(ctx)
			return err
		}, counter)
		if !errors.Is(err, redis.TxFailedErr) {
			return err
		}
	}
}

func locks(r redis.UniversalClient) {
	maker, counter := redsync.New(goredis.NewPool(r)), key("a", "locked")
	must(r.Set(ctx, counter, 0, 0).Result())
	count := rounds(func(int64, string) error {
		// redsync waits a twentieth of the expiry for each reply, and an election has to fit into that.
		lock := maker.NewMutex(key("b", "lock"), redsync.WithExpiry(10*time.Minute), redsync.WithTries(1))
		for err := lock.Lock(); err != nil; err = lock.Lock() {
			if _, isTaken := errors.AsType[*redsync.ErrTaken](err); !isTaken {
				return err
			}
			time.Sleep(10 * time.Millisecond)
		}
		seen := must(r.Get(ctx, counter).Int64())
		expect("extended", true, must(lock.Extend()))
		must(r.Set(ctx, counter, seen+1, 0).Result())
		expect("unlocked", true, must(lock.Unlock()))
		return nil
	})
	expect("counted under the lock", count*int64(len(tags)), must(r.Get(ctx, counter).Int64()))
}

func acknowledged(r redis.UniversalClient) {
	lengths := map[string]map[int64]int64{}
	for _, tag := range tags {
		lengths[tag] = map[int64]int64{}
	}
	rounds(func(n int64, tag string) error {
		length, err := r.RPush(ctx, key(tag, "log"), n).Result()
		if err == nil {
			lengths[tag][n] = length
		} else if cluster, isCluster := r.(*redis.ClusterClient); isCluster {
			// Of itself it asks for the slots only now and then.
			cluster.ReloadState(ctx)
		}
		return err
	})
	for _, tag := range tags {
		items := must(r.LRange(ctx, key(tag, "log"), 0, -1).Result())
		for n, length := range lengths[tag] {
			expect("an item that was acknowledged", fmt.Sprint(n), items[length-1])
		}
	}
}

// Each round is done for all tags at once. How many there were.
func rounds(round func(n int64, tag string) error) (n int64) {
	for _, err := os.Stat(stop); err != nil; _, err = os.Stat(stop) {
		n++
		var group sync.WaitGroup
		failures := make([]error, len(tags))
		for at, tag := range tags {
			group.Go(func() { failures[at] = round(n, tag) })
		}
		group.Wait()
		if failure := errors.Join(failures...); failure == nil {
			fmt.Print("round ")
		} else if work == "exact" {
			log.Fatal(failure)
		} else {
			log.Print("let pass: ", failure)
		}
		time.Sleep(20 * time.Millisecond)
	}
	return n
}

func addresses() (all []string) {
	for _, own := range strings.Split(port, ",") {
		all = append(all, "127.0.0.1:"+own)
	}
	return all
}

func key(tag, name string) string {
	return fmt.Sprintf("%s:%s:{%s}:%s", library, client, tag, name)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func expect[T comparable](what string, expected, came T) {
	if expected != came {
		log.Fatalf("%s: expected %v, came %v", what, expected, came)
	}
}
