package main

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"
)

// rueidis is not told what it talks to. As a cluster client it panics on keys of different slots.
func detectMode() {
	r := must(rueidis.NewClient(rueidis.ClientOption{
		InitAddress:      []string{"127.0.0.1:" + port},
		DisableRetry:     true,
		ConnWriteTimeout: time.Minute,
	}))
	if client == "cluster" {
		expect("the mode", rueidis.ClientModeCluster, r.Mode())
		rounds(func(n int64, tag string) error {
			expect("a counter", n, must(r.Do(ctx, r.B().Incr().Key(key(tag, "count")).Build()).AsInt64()))
			return nil
		})
		return
	}
	expect("the mode", rueidis.ClientModeStandalone, r.Mode())
	sum := rueidis.NewLuaScript("return redis.call('get', KEYS[1]) + redis.call('get', KEYS[2])")
	rounds(func(n int64, tag string) error {
		one, other, value := key("a", tag), key("b", tag), fmt.Sprint(n)
		replies := r.DoMulti(ctx,
			r.B().Multi().Build(),
			r.B().Set().Key(one).Value(value).Build(),
			r.B().Set().Key(other).Value(value).Build(),
			r.B().Exec().Build())
		expect("a transaction", 2, len(must(replies[3].ToArray())))
		expect("MGET", value, must(r.Do(ctx, r.B().Mget().Key(one, other).Build()).AsStrSlice())[1])
		expect("a script", 2*n, must(sum.Exec(ctx, r, []string{one, other}, nil).AsInt64()))
		expect("DEL", 2, must(r.Do(ctx, r.B().Del().Key(one, other).Build()).AsInt64()))
		return nil
	})
}

func cacheReads() {
	reader := must(rueidis.NewClient(rueidis.ClientOption{InitAddress: addresses()[:1]}))
	writer := must(rueidis.NewClient(rueidis.ClientOption{InitAddress: addresses()[1:]}))
	var hasHit atomic.Bool
	rounds(func(n int64, tag string) error {
		name := key(tag, fmt.Sprint(n))
		get := func() rueidis.RedisResult {
			return reader.DoCache(ctx, reader.B().Get().Key(name).Cache(), time.Hour)
		}
		if get(); get().IsCacheHit() {
			hasHit.Store(true)
		}
		if err := writer.Do(ctx, writer.B().Set().Key(name).Value("new").Build()).Error(); err != nil {
			return err
		}
		for value := ""; value != "new"; value, _ = get().ToString() {
			time.Sleep(10 * time.Millisecond)
		}
		return nil
	})
	expect("a cache hit", true, hasHit.Load())
}
