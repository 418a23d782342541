// Tasks as part of a commit. sdk/python/tests/test_task_commits.py has the same scenarios.

package synod_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	synod "github.com/synod-db/synod/sdk/go"
	"github.com/synod-db/synod/sdk/go/synodtest"
)

// Released programs may write these structs without field names, so a new field would break them.
var (
	_ = synod.Result(struct {
		Values   []synod.Value
		Sums     []int64
		Repeated bool
		Failed   *synod.FailedStep
	}{})
	_ = synod.FailedStep(struct {
		Kind       string
		Index      int
		Table, Key string
	}{})
)

func TestACommitOfOnlyTasksIsVisibleAtOnceAndNamesDuplicates(t *testing.T) {
	t.Parallel()
	client := synodtest.NewClient(t)
	queue := client.Queue("q")
	report := must(client.CommitWithReport(ctx, new(synod.Txn).Enqueue("q", 1, synod.TaskID("a")).Enqueue("q", 2)))
	equal(t, len(report.Duplicates), 0)
	equal(t, must(queue.Counts(ctx)).Ready, 2)
	txn := new(synod.Txn).Enqueue("q", 3, synod.TaskID("b")).Enqueue("q", 4, synod.TaskID("a"))
	equal(t, must(client.CommitWithReport(ctx, txn)).Duplicates, []synod.TaskName{{Queue: "q", ID: "a"}})
	equal(t, must(queue.Get(ctx, "a")).Payload, synod.Value("1"))
	is(t, queue.Cancel(ctx, "b"), nil)
}

func TestATakenIDFailsACommitThatRequiresANewOne(t *testing.T) {
	t.Parallel()
	client, table := withTable(t)
	queue := client.Queue("q")
	must(client.Commit(ctx, new(synod.Txn).Put("t", "fence", 1).Enqueue("q", 0, synod.TaskID("a"), synod.RequireNew())))
	txn := synod.Txn{Fence: &synod.Fence{Table: "t", Key: "fence", Token: 1}}
	txn.Get("t", "fence").Put("t", "row", 1).Cancel("q", "absent").Enqueue("q", 0)
	result, err := client.Commit(ctx, txn.Enqueue("q", 0, synod.TaskID("a"), synod.RequireNew()))
	is(t, err, synod.ErrConditionFailed)
	equal(t, duplicateIn(err), synod.TaskName{Queue: "q", ID: "a"})
	equal(t, strings.Contains(err.Error(), `"a" is taken in queue q`), true)
	equal(t, result.Failed, &synod.FailedStep{Kind: "enqueue", Index: 1})
	equal(t, result.Values, []synod.Value{synod.Value("1")})
	equal(t, keys(table, ""), []string{"fence"})
	equal(t, must(queue.Counts(ctx)).Ready, 1)
	is(t, errOf(client.Commit(ctx, new(synod.Txn).Enqueue("q", 0, synod.RequireNew()))), synod.ErrInvalid)
}

func TestACommitCancelsAndReplacesTasks(t *testing.T) {
	t.Parallel()
	client, _ := withTable(t)
	queue := client.Queue("q")
	must(queue.SubmitOnce(ctx, "a", "old"))
	txn := new(synod.Txn).WhenPresent("t", "absent").Cancel("q", "a")
	is(t, errOf(client.Commit(ctx, txn)), synod.ErrConditionFailed)
	txn = new(synod.Txn).Enqueue("q", "new", synod.TaskID("a"), synod.RequireNew()).Cancel("q", "a").Cancel("q", "b")
	equal(t, must(client.CommitWithReport(ctx, txn)).Canceled, []synod.TaskName{{Queue: "q", ID: "a"}})
	equal(t, must(queue.Get(ctx, "a")).Payload, synod.Value(`"new"`))
	must(client.Commit(ctx, new(synod.Txn).Cancel("q", "a")))
	is(t, errOf(queue.Get(ctx, "a")), synod.ErrNotFound)
}

func TestACommitCancelsARunningTaskButNotASucceededOne(t *testing.T) {
	t.Parallel()
	client := synodtest.NewClient(t)
	queue, causes := client.Queue("q"), make(chan error, 10)
	cancel := func(id string) []synod.TaskName {
		return must(client.CommitWithReport(ctx, new(synod.Txn).Cancel("q", id))).Canceled
	}
	must(queue.SubmitOnce(ctx, "done", 0))
	must(queue.SubmitOnce(ctx, "unwanted", 0))
	haveEnded := func() bool { return len(causes) > 0 && must(queue.Get(ctx, "done")).State == "succeeded" }
	workUntil(t, queue, haveEnded, func(running context.Context, task synod.Task) error {
		if task.ID == "unwanted" {
			equal(t, cancel(task.ID), []synod.TaskName{{Queue: "q", ID: "unwanted"}})
			is(t, errOf(client.Commit(ctx, new(synod.Txn).Finish(task, nil))), synod.ErrLeaseLost)
			<-running.Done()
			causes <- context.Cause(running)
		}
		return nil
	})
	equal(t, tally(causes), map[error]int{synod.ErrTaskCanceled: 1})
	equal(t, len(cancel("done")), 0)
	equal(t, must(queue.Get(ctx, "done")).State, "succeeded")
}

func TestACommitOfOnlyTasksIsAppliedOnceAfterALostResponse(t *testing.T) {
	t.Parallel()
	cluster := synodtest.Start(t, 1)
	node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: cluster.Endpoints[0]})
	var requests atomic.Int64
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1)%2 == 1 {
			node.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		node.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	client, queue := connect(t, synod.Config{}, proxy.URL), cluster.Client().Queue("q")
	txn := new(synod.Txn).Enqueue("q", 0).Enqueue("q", 0, synod.TaskID("a"), synod.RequireNew())
	equal(t, must(client.Commit(ctx, txn)).Repeated, true)
	equal(t, must(queue.Counts(ctx)).Ready, 2)
	report := must(client.CommitWithReport(ctx, new(synod.Txn).Cancel("q", "a")))
	equal(t, report.Repeated, true)
	equal(t, report.Canceled, []synod.TaskName{{Queue: "q", ID: "a"}})
}

func TestARepeatedRequestIDGetsTheSameTasks(t *testing.T) {
	t.Parallel()
	client := synodtest.NewClient(t)
	queue := client.Queue("q")
	must(queue.SubmitOnce(ctx, "a", 0))
	must(queue.SubmitOnce(ctx, "b", 0))
	txn := synod.Txn{RequestID: "tasks"}
	txn.Cancel("q", "a").Enqueue("q", 0, synod.TaskID("b")).Enqueue("q", 0, synod.TaskID("c"))
	for attempt := range 2 {
		report := must(client.CommitWithReport(ctx, &txn))
		equal(t, report.Repeated, attempt == 1)
		equal(t, report.Canceled, []synod.TaskName{{Queue: "q", ID: "a"}})
		equal(t, report.Duplicates, []synod.TaskName{{Queue: "q", ID: "b"}})
	}
}

func TestAFunctionRunsAgainAfterAConflictButNotAfterATakenID(t *testing.T) {
	t.Parallel()
	client, table := withTable(t)
	must(client.Queue("q").SubmitOnce(ctx, "a", 0))
	is(t, table.Put(ctx, "n", 0), nil)
	runs := 0
	err := client.Transact(ctx, func(scope *synod.Scope) error {
		is(t, scope.Get(ctx, "t", "n", new(int)), nil)
		if runs++; runs == 1 {
			is(t, table.Put(ctx, "n", 1), nil)
		}
		scope.Put("t", "row", 1)
		scope.Enqueue("q", 0, synod.TaskID("a"), synod.RequireNew())
		return nil
	})
	equal(t, duplicateIn(err), synod.TaskName{Queue: "q", ID: "a"})
	equal(t, runs, 2)
	equal(t, keys(table, ""), []string{"n"})
}

func TestAFunctionOfOnlyTasksCommitsOnce(t *testing.T) {
	t.Parallel()
	client := synodtest.NewClient(t)
	queue := client.Queue("q")
	must(queue.SubmitOnce(ctx, "old", 0))
	replace := func(scope *synod.Scope) error {
		scope.Cancel("q", "old")
		scope.Enqueue("q", 0, synod.TaskID("new"), synod.RequireNew())
		return nil
	}
	is(t, client.TransactOnce(ctx, "a", replace), nil)
	is(t, errOf(queue.Get(ctx, "old")), synod.ErrNotFound)
	is(t, client.TransactOnce(ctx, "a", replace), synod.ErrAlreadyCommitted)
	equal(t, duplicateIn(client.TransactOnce(ctx, "b", replace)), synod.TaskName{Queue: "q", ID: "new"})
	is(t, queue.Cancel(ctx, "new"), nil)
	is(t, client.TransactOnce(ctx, "b", replace), nil)
}

// duplicateIn returns the zero value for any other error.
func duplicateIn(err error) synod.TaskName {
	if duplicate, ok := errors.AsType[*synod.DuplicateTaskError](err); ok {
		return duplicate.Task
	}
	return synod.TaskName{}
}
