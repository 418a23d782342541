// Values, errors and faults on one node. sdk/python/tests/test_client.py has the same scenarios.

package synod_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	synod "github.com/synod-db/synod/sdk/go"
	"github.com/synod-db/synod/sdk/go/synodtest"
)

func TestRowsKeepTheirKeysAndValues(t *testing.T) {
	t.Parallel()
	client := synodtest.NewClient(t)
	table := client.Table("rows")
	is(t, table.Get(ctx, "a", new(any)), synod.ErrNoTable)
	is(t, table.Create(ctx, synod.TableOptions{}), nil)
	is(t, table.Create(ctx, synod.TableOptions{}), nil)
	for key, value := range map[string]any{"a/b c+d?%#&": "<é>", "..": map[string]any{"base64": "AA=="}, "東京": nil} {
		var got any
		is(t, table.Put(ctx, key, value), nil)
		is(t, table.Get(ctx, key, &got), nil)
		equal(t, got, value)
		equal(t, keys(table, key), []string{key})
		is(t, table.Delete(ctx, key), nil)
		is(t, table.Get(ctx, key, &got), synod.ErrNotFound)
	}
	for _, data := range [][]byte{{}, {0xff, 0}} {
		var got []byte
		is(t, table.Put(ctx, "0", data), nil)
		is(t, table.Get(ctx, "0", &got), nil)
		equal(t, got, data)
	}
	is(t, table.Put(ctx, "0", strings.Repeat("x", 6<<20)), synod.ErrInvalid)
	is(t, table.Put(ctx, "0", func() {}), synod.ErrInvalid)
	is(t, table.Put(ctx, "\xff", 1), synod.ErrInvalid)
	var many synod.Txn
	for number := range 1000 {
		many.Put("rows", fmt.Sprint(number+1), number)
	}
	must(client.Commit(ctx, &many))
	equal(t, len(keys(table, "")), 1001)
	concurrently(12, func(int) { is(t, synod.Update(ctx, table, "sum", func(n *int) error { *n++; return nil }), nil) })
	read := must(client.Commit(ctx, new(synod.Txn).Get("rows", "sum").Get("rows", "none")))
	equal(t, read.Values, []synod.Value{synod.Value("12"), nil})
	is(t, table.Drop(ctx), nil)
}

func keys(table synod.Table, start string) (keys []string) {
	for row, err := range table.Scan(ctx, start, "") {
		keys = append(keys, must(row, err).Key)
	}
	return keys
}

func TestOnlySafeRequestsAreRepeatedAfterALostResponse(t *testing.T) {
	t.Parallel()
	node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: synodtest.Start(t, 1).Endpoints[0]})
	var seen sync.Map
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, isRepeat := seen.LoadOrStore(r.Method+r.URL.Path, true); !isRepeat {
			node.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		node.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	client := connect(t, synod.Config{}, proxy.URL)
	is(t, errOf(client.Counter("plain").Add(ctx, 1)), synod.ErrOutcomeUnknown)
	equal(t, must(client.Counter("plain").Get(ctx)), 1)
	equal(t, must(client.Counter("named").AddOnce(ctx, "a", 1)), 1)
	is(t, client.Table("t").Create(ctx, synod.TableOptions{}), nil)
	result := must(client.Commit(ctx, new(synod.Txn).Add("t", "n", 1)))
	equal(t, result.Sums, []int64{1})
	equal(t, result.Repeated, true)
	is(t, must(client.TryLock(ctx, "l", synod.LockOptions{})).Unlock(), nil)
	queue, attempts := client.Queue("q"), make(chan int, 10)
	is(t, errOf(queue.Submit(ctx, "x")), synod.ErrOutcomeUnknown)
	workUntil(t, queue, func() bool { return len(attempts) > 0 }, func(_ context.Context, task synod.Task) error {
		attempts <- task.Attempt
		return nil
	})
	equal(t, tally(attempts), map[int]int{1: 1})
	equal(t, must(queue.Counts(ctx)), synod.Counts{})
}

func TestSilentAndStoppedNodesAreSkipped(t *testing.T) {
	t.Parallel()
	node, silent := synodtest.Start(t, 1).Nodes[0], must(net.Listen("tcp", "127.0.0.1:0"))
	defer silent.Close()
	client := connect(t, synod.Config{Timeout: 6 * time.Second}, silent.Addr().String(), node.Endpoint)
	equal(t, must(client.Counter("c").Get(ctx)), 0)
	node.Kill()
	client = connect(t, synod.Config{Timeout: 200 * time.Millisecond}, node.Endpoint)
	is(t, errOf(client.Counter("c").Add(ctx, 1)), synod.ErrUnavailable)
}

func TestALostLockIsReportedAndFenced(t *testing.T) {
	t.Parallel()
	cluster := synodtest.Start(t, 1)
	client, options := cluster.Client(), synod.LockOptions{TTL: 10 * time.Minute}
	is(t, client.Table("t").Create(ctx, synod.TableOptions{}), nil)
	old := must(client.Lock(ctx, "l", options))
	stale := synod.Txn{Fence: must(old.Fence(ctx, "t", "fence"))}
	cluster.Run("del", old.Key)
	eventually(t, func() bool { return context.Cause(old.Context()) == synod.ErrLeaseLost })
	is(t, old.Unlock(), synod.ErrLeaseLost)
	fresh := synod.Txn{Fence: must(must(client.Lock(ctx, "l", options)).Fence(ctx, "t", "fence"))}
	must(client.Commit(ctx, fresh.Put("t", "owner", "new")))
	is(t, errOf(client.Commit(ctx, stale.Put("t", "owner", "old"))), synod.ErrLeaseLost)
	is(t, errOf(old.Fence(ctx, "t", "fence")), synod.ErrLeaseLost)
	var owner string
	is(t, client.Table("t").Get(ctx, "owner", &owner), nil)
	equal(t, owner, "new")
}

func TestALockIsRenewedUntilTheNodeFreezes(t *testing.T) {
	t.Parallel()
	cluster := synodtest.Start(t, 1)
	lock := must(cluster.Client().Lock(ctx, "l", synod.LockOptions{TTL: 4 * time.Second}))
	select {
	case <-lock.Context().Done():
		t.Fatal("the lock was not renewed")
	case <-time.After(4500 * time.Millisecond):
	}
	is(t, cluster.Nodes[0].Cmd.Process.Signal(syscall.SIGSTOP), nil)
	eventually(t, func() bool { return context.Cause(lock.Context()) == synod.ErrLeaseLost })
}

func TestLimitsRefuseWithoutAnEffect(t *testing.T) {
	t.Parallel()
	client := synodtest.NewClient(t)
	briefly := func() context.Context {
		ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		t.Cleanup(cancel)
		return ctx
	}
	for range 2 {
		must(client.TryLock(ctx, "r", synod.LockOptions{Shared: true}))
		must(client.TryLock(ctx, "s", synod.LockOptions{Permits: 2}))
	}
	is(t, errOf(client.Lock(briefly(), "r", synod.LockOptions{})), context.DeadlineExceeded)
	is(t, errOf(client.TryLock(ctx, "s", synod.LockOptions{Permits: 2})), synod.ErrConflict)
	counter, channel := client.Counter("c"), client.Channel("a/b")
	is(t, errOf(counter.Add(ctx, -1, synod.AtLeast(0))), synod.ErrConflict)
	is(t, counter.CompareAndSet(ctx, 0, 5), nil)
	is(t, counter.CompareAndSet(ctx, 0, 6), synod.ErrConflict)
	var message string
	is(t, channel.Create(ctx, 1), nil)
	is(t, client.Channel("empty").Create(ctx, 1), nil)
	is(t, client.Channel("empty").Receive(briefly(), &message), context.DeadlineExceeded)
	is(t, channel.Send(ctx, "first"), nil)
	is(t, channel.Send(briefly(), "second"), context.DeadlineExceeded)
	is(t, channel.Receive(ctx, &message), nil)
	equal(t, message, "first")
}

func TestAFailingTaskIsRetriedAndKeepsItsError(t *testing.T) {
	t.Parallel()
	queue := synodtest.NewClient(t).Queue("q")
	must(queue.Submit(ctx, 0, synod.TaskID("bad"), synod.Attempts(2), synod.Backoff(10*time.Millisecond)))
	isDead := func() bool { return len(must(queue.Tasks(ctx, "dead", 10))) > 0 }
	workUntil(t, queue, isDead, func(_ context.Context, task synod.Task) error {
		if task.Attempt == 1 {
			panic("first")
		}
		return fmt.Errorf("after %.12s", task.Error)
	})
	equal(t, must(queue.Get(ctx, "bad")).Error, "after panic: first")
	is(t, queue.Retry(ctx, "bad"), nil)
	hasSucceeded := func() bool { return must(queue.Get(ctx, "bad")).State == "succeeded" }
	workUntil(t, queue, hasSucceeded, func(context.Context, synod.Task) error { return nil })
	later := must(queue.Submit(ctx, 1, synod.Delay(time.Hour), synod.Priority(1)))
	is(t, queue.Cancel(ctx, later), nil)
	is(t, errOf(queue.Get(ctx, later)), synod.ErrNotFound)
}

func TestAStoppedWorkerFinishesItsTasks(t *testing.T) {
	t.Parallel()
	queue := synodtest.NewClient(t).Queue("q")
	must(queue.Submit(ctx, nil, synod.TaskID("slow")))
	var started atomic.Bool
	workUntil(t, queue, started.Load, func(ctx context.Context, _ synod.Task) error {
		started.Store(true)
		time.Sleep(300 * time.Millisecond)
		return ctx.Err()
	})
	equal(t, must(queue.Get(ctx, "slow")).State, "succeeded")
}

func TestWorkersAndRegistrationsReplaceALostLease(t *testing.T) {
	t.Parallel()
	cluster := synodtest.Start(t, 1)
	client, leases := cluster.Client(), "http://"+cluster.Endpoints[0]+"/v3/lease/"
	must(client.Register(ctx, "web", synod.Instance{Host: "127.0.0.1", Port: 8001}, 3*time.Second))
	must(client.Queue("q").Submit(ctx, nil, synod.Backoff(10*time.Millisecond)))
	var ranAgain atomic.Bool
	workUntil(t, client.Queue("q"), ranAgain.Load, func(ctx context.Context, task synod.Task) error {
		if ranAgain.Store(task.Attempt > 1); task.Attempt == 1 {
			var listed struct{ Leases []json.RawMessage }
			post(http.DefaultClient, leases+"leases", "{}", &listed)
			for _, lease := range listed.Leases {
				post(http.DefaultClient, leases+"revoke", string(lease), new(any))
			}
			<-ctx.Done()
			is(t, context.Cause(ctx), synod.ErrLeaseLost)
		}
		return nil
	})
	eventually(t, func() bool { return len(must(client.Instances(ctx, "web"))) == 1 })
}

func TestTLSAndUsersAreVerified(t *testing.T) {
	node := synodtest.Start(t, 1, "--auto-tls").Nodes[0]
	ca, trusted := node.Dir+"/fixtures/client/cert.pem", &tls.Config{RootCAs: x509.NewCertPool()}
	trusted.RootCAs.AppendCertsFromPEM(must(os.ReadFile(ca)))
	admin, base := &http.Client{Transport: &http.Transport{TLSClientConfig: trusted}}, "https://"+node.Endpoint
	post(admin, base+"/v3/auth/user/add", `{"name": "root", "password": "sé:cret"}`, new(any))
	post(admin, base+"/v3/auth/user/grant", `{"user": "root", "role": "root"}`, new(any))
	post(admin, base+"/v3/auth/enable", "{}", new(any))
	is(t, errOf(connect(t, synod.Config{Timeout: 500 * time.Millisecond}, base).NextID(ctx)), synod.ErrUnavailable)
	wrong := connect(t, synod.Config{TLS: trusted, User: "root", Password: "wrong"}, node.Endpoint)
	is(t, wrong.Queue("q").Work(ctx, synod.WorkOptions{}, nil), synod.ErrAccessDenied)
	t.Setenv("SYNOD_ENDPOINTS", node.Endpoint)
	t.Setenv("SYNOD_CACERT", ca)
	t.Setenv("SYNOD_USER", "root:sé:cret")
	client := connect(t, synod.Config{})
	is(t, must(client.Lock(ctx, "l", synod.LockOptions{})).Unlock(), nil)
	equal(t, must(client.Counter("c").Add(ctx, 1)), 1)
}

func TestTheClientConfigurationOfASecureNodeIsRead(t *testing.T) {
	node := synodtest.Start(t, 1, "--secure").Nodes[0]
	t.Setenv("SYNOD_CLIENT_CONFIG", node.Dir+"/pki/client/config.toml")
	equal(t, must(connect(t, synod.Config{}).Counter("c").Add(ctx, 1)), 1)
	t.Setenv("SYNOD_USER", "root:wrong")
	is(t, errOf(connect(t, synod.Config{}).Counter("c").Add(ctx, 1)), synod.ErrAccessDenied)
	t.Setenv("SYNOD_CLIENT_CONFIG", node.Dir+"/missing.toml")
	is(t, errOf(synod.New(synod.Config{})), os.ErrNotExist)
}
