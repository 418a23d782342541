// Scans, expiry, functions and topics. sdk/python/tests/test_transactions.py has the same scenarios.

package synod_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	synod "github.com/synod-db/synod/sdk/go"
	"github.com/synod-db/synod/sdk/go/synodtest"
)

// withTable starts a node with the table "t".
func withTable(t *testing.T) (*synod.Client, synod.Table) {
	client := synodtest.NewClient(t)
	is(t, client.Table("t").Create(ctx, synod.TableOptions{}), nil)
	return client, client.Table("t")
}

func TestScansSelectByPrefixTypeAndDirection(t *testing.T) {
	t.Parallel()
	client, table := withTable(t)
	var many synod.Txn
	for number := range 1000 {
		many.Put("t", fmt.Sprintf("a b/%03d", number), 0)
	}
	must(client.Commit(ctx, &many))
	must(client.Commit(ctx, new(synod.Txn).Put("t", "7", 0).Put("t", "2026-03", 0).Put("t", "b", 0)))
	scan := func(options synod.ScanOptions) (keys []string) {
		for row, err := range table.ScanWith(ctx, options) {
			keys = append(keys, must(row, err).Key)
		}
		return keys
	}
	equal(t, scan(synod.ScanOptions{Prefix: "a b/", Reverse: true, Limit: 2}), []string{"a b/999", "a b/998"})
	equal(t, scan(synod.ScanOptions{Reverse: true})[999:], []string{"a b/001", "a b/000", "2026-03", "7"})
	equal(t, scan(synod.ScanOptions{Start: "2026", End: "2027", Bounds: "text"}), []string{"2026-03"})
	equal(t, scan(synod.ScanOptions{Start: "1", Bounds: "id"}), []string{"7"})
}

func TestRowsExpire(t *testing.T) {
	t.Parallel()
	client, table := withTable(t)
	is(t, table.PutWithTTL(ctx, "long", 1, time.Hour), nil)
	is(t, table.PutWithTTL(ctx, "short", 1, time.Second/10), nil)
	must(client.Commit(ctx, new(synod.Txn).AddWithTTL("t", "sum", 1, time.Second/10)))
	eventually(t, func() bool { return slices.Equal(keys(table, ""), []string{"long"}) })
}

func TestAFailedStepIsNamedAndARequestIDAppliesOnce(t *testing.T) {
	t.Parallel()
	client, _ := withTable(t)
	must(client.Commit(ctx, (&synod.Txn{RequestID: "once"}).Put("t", "fence", 1)))
	is(t, errOf(client.Commit(ctx, (&synod.Txn{RequestID: "once"}).Put("t", "other", 1))), synod.ErrInvalid)
	fenced := synod.Txn{Fence: &synod.Fence{Table: "t", Key: "fence", Token: 1}}
	result, err := client.Commit(ctx, fenced.WhenAbsent("t", "a").WhenPresent("t", "b").Put("t", "a", 1))
	is(t, err, synod.ErrConditionFailed)
	equal(t, result.Failed, &synod.FailedStep{Kind: "when", Index: 1, Table: "t", Key: "b"})
	result, err = client.Commit(ctx, new(synod.Txn).Put("t", "a", 1).Add("t", "n", -1, synod.AtLeast(0)))
	is(t, err, synod.ErrConditionFailed)
	equal(t, result.Failed, &synod.FailedStep{Kind: "write", Index: 1, Table: "t", Key: "n"})
}

func TestFunctionsRunAgainAfterAConflict(t *testing.T) {
	t.Parallel()
	client, _ := withTable(t)
	balance := func(scope *synod.Scope, key string) (n int) {
		if err := scope.Get(ctx, "t", key, &n); !errors.Is(err, synod.ErrNotFound) {
			is(t, err, nil)
		}
		return n
	}
	transfer := func(scope *synod.Scope) error {
		scope.Put("t", "a", balance(scope, "a")-1)
		sum := balance(scope, "b") + 1
		scope.Put("t", "b", sum)
		equal(t, balance(scope, "b"), sum)
		return nil
	}
	concurrently(12, func(int) { is(t, client.Transact(ctx, transfer), nil) })
	err := client.Transact(ctx, func(scope *synod.Scope) error {
		first := balance(scope, "a")
		if first == -12 {
			is(t, client.Transact(ctx, transfer), nil)
		}
		scope.Delete("t", "a")
		is(t, scope.Get(ctx, "t", "a", new(int)), synod.ErrNotFound)
		return fmt.Errorf("the sum is %d", first+balance(scope, "b"))
	})
	equal(t, fmt.Sprint(err), "the sum is 0")
	read := must(client.Commit(ctx, new(synod.Txn).Get("t", "a").Get("t", "b")))
	equal(t, read.Values, []synod.Value{synod.Value("-13"), synod.Value("13")})
}

func TestFunctionsScanWithoutPhantomsAddAndTakeARequestID(t *testing.T) {
	t.Parallel()
	client, table := withTable(t)
	is(t, table.Put(ctx, "guest/ann", []byte{}), nil)
	var counts []int
	is(t, client.Transact(ctx, func(scope *synod.Scope) error {
		rows, err := scope.Scan(ctx, "t", synod.ScanOptions{Prefix: "guest/"})
		counts = append(counts, len(rows))
		scope.Put("t", "free", 4-len(rows))
		return errors.Join(err, table.Put(ctx, "guest/bob", 1))
	}), nil)
	equal(t, counts, []int{1, 2})
	takeTwo := func(scope *synod.Scope) error {
		scope.Add("t", "free", -2, synod.AtLeast(0))
		return nil
	}
	is(t, client.TransactOnce(ctx, "a", takeTwo), nil)
	is(t, client.TransactOnce(ctx, "a", takeTwo), synod.ErrAlreadyCommitted)
	is(t, client.TransactOnce(ctx, "b", takeTwo), synod.ErrConditionFailed)
}

func TestAGroupContinuesAtItsOffsets(t *testing.T) {
	t.Parallel()
	client, _ := withTable(t)
	topic := client.Topic("events")
	is(t, topic.Create(ctx, synod.TopicOptions{Partitions: 1}), nil)
	is(t, topic.Create(ctx, synod.TopicOptions{}), nil)
	must(client.Commit(ctx, new(synod.Txn).Put("t", "1", 1).
		Publish("events", synod.Event{Key: "k", Value: 5, Headers: map[string]string{"h": "v"}}).
		Publish("events", synod.Event{Key: "k"})))
	page := must(topic.Read(ctx, synod.ReadOptions{Limit: 1, Wait: patience}))
	first := page.Records[0]
	equal(t, fmt.Sprintf("%s %s %s", first.Key, first.Value, first.Headers["h"]), "k 5 v")
	is(t, topic.CommitOffsets(ctx, "g", page.Offsets), nil)
	equal(t, must(topic.Offsets(ctx, "g")), page.Offsets)
	page = must(topic.Read(ctx, synod.ReadOptions{Group: "g", Wait: patience}))
	equal(t, page.Records[0].Value, nil)
	equal(t, len(must(topic.Read(ctx, synod.ReadOptions{Offsets: page.Offsets})).Records), 0)
	equal(t, len(must(topic.Read(ctx, synod.ReadOptions{FromLatest: true})).Records), 0)
	is(t, topic.Drop(ctx), nil)
}

func TestAnUpdateKeepsTheDeadline(t *testing.T) {
	t.Parallel()
	_, table := withTable(t)
	is(t, table.PutWithTTL(ctx, "s", 1, time.Hour), nil)
	deadline := must(table.Deadline(ctx, "s"))
	equal(t, time.Until(deadline).Round(10*time.Minute), time.Hour)
	is(t, synod.Update(ctx, table, "s", func(pages *int) error { *pages++; return nil }), nil)
	is(t, table.PutKeepTTL(ctx, "s", 7), nil)
	equal(t, must(table.Deadline(ctx, "s")), deadline)
	is(t, table.Put(ctx, "s", 1), nil)
	equal(t, must(table.Deadline(ctx, "s")).IsZero(), true)
	is(t, errOf(table.Deadline(ctx, "absent")), synod.ErrNotFound)
}
