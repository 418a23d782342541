// Workflows. sdk/python/tests/test_workflows.py has the same scenarios.

package synod_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	synod "github.com/synod-db/synod/sdk/go"
)

// working runs a worker until the test ends.
func working(t *testing.T, runs synod.Workflows, functions map[string]synod.Workflow) context.Context {
	ctx, stop := context.WithTimeout(context.Background(), patience)
	done := make(chan error, 1)
	go func() { done <- runs.Work(ctx, synod.WorkOptions{Slots: 4, TTL: 30 * time.Second}, functions) }()
	t.Cleanup(func() {
		stop()
		is(t, <-done, nil)
	})
	return ctx
}

func TestARunGetsSignalsInOrderAndItsStepsCountOnce(t *testing.T) {
	t.Parallel()
	client, table := withTable(t)
	runs := client.Workflows("collect")
	must(client.Commit(ctx, new(synod.Txn).Start("collect", "collect", "r", 0)))
	equal(t, must(runs.Start(ctx, "collect", "r", 9)), false)
	for range 2 {
		is(t, runs.SignalOnce(ctx, "r", "number", "one", 1), nil)
	}
	ctx := working(t, runs, map[string]synod.Workflow{"collect": func(_ context.Context, run *synod.Run) (any, error) {
		numbers := make([]int, 4)
		err := errors.Join(run.Payload.Decode(&numbers[0]), run.Step("count", nil, func(txn *synod.Scope) (any, error) {
			txn.Add("t", "count", 1)
			return nil, nil
		}))
		for i, timeout := range []time.Duration{0, patience, time.Millisecond} {
			err = errors.Join(err, run.Receive(fmt.Sprint("wait ", i), "number", timeout, &numbers[i+1]))
		}
		is(t, err, synod.ErrNoSignal)
		return numbers[:3], nil
	}})
	eventually(t, func() bool { return must(runs.Get(ctx, "r")).Step == "wait 1" })
	is(t, runs.Signal(ctx, "r", "number", 2), nil)
	var numbers []int
	var count int
	is(t, errors.Join(runs.Result(ctx, "r", &numbers), table.Get(ctx, "count", &count)), nil)
	equal(t, append(numbers, count), []int{0, 1, 2, 1})
}

func TestAFailedStepIsRetriedAndAParentSurvivesAFailedChild(t *testing.T) {
	t.Parallel()
	client, table := withTable(t)
	runs := client.Workflows("parts")
	is(t, table.Put(ctx, "lamps", 1), nil)
	ctx := working(t, runs, map[string]synod.Workflow{
		"part": func(ctx context.Context, run *synod.Run) (any, error) {
			return nil, run.Step("take", nil, func(txn *synod.Scope) (any, error) {
				var left int
				if err := txn.Get(ctx, "t", "lamps", &left); err != nil || left == 0 {
					return nil, errors.Join(err, errors.New("sold out"))
				}
				txn.Put("t", "lamps", left-1)
				return nil, nil
			}, synod.Attempts(2), synod.Backoff(time.Millisecond))
		},
		"whole": func(_ context.Context, run *synod.Run) (any, error) {
			var outcomes []string
			for _, child := range []synod.Child{must(run.Child("a", "part", nil)), must(run.Child("b", "part", nil))} {
				outcomes = append(outcomes, fmt.Sprint(errors.As(run.Join(child, nil), new(*synod.FailedError))))
			}
			return slices.Sorted(slices.Values(outcomes)), nil
		},
	})
	must(runs.Start(ctx, "whole", "r", nil))
	var outcomes, failed []string
	is(t, runs.Result(ctx, "r", &outcomes), nil)
	equal(t, outcomes, []string{"false", "true"})
	for run, err := range runs.Runs(ctx, "failed") {
		failed = append(failed, must(run, err).ID)
		equal(t, run.Error, "step take failed: sold out")
	}
	equal(t, len(failed), 1)
	equal(t, must(runs.Get(ctx, failed[0])).Steps[0].Failures, 2)
	is(t, errors.Join(table.Put(ctx, "lamps", 1), runs.ForceRetry(ctx, failed[0]), runs.Result(ctx, failed[0], nil)), nil)
}

func TestACanceledRunCompensatesAndMisuseFailsARun(t *testing.T) {
	t.Parallel()
	client, _ := withTable(t)
	runs := client.Workflows("endings")
	nothing := func(*synod.Scope) (any, error) { return nil, nil }
	ctx := working(t, runs, map[string]synod.Workflow{
		"sleeper": func(_ context.Context, run *synod.Run) (any, error) {
			return nil, errors.Join(run.Sleep("long", time.Hour), run.Step("undo", nil, nothing))
		},
		"twice": func(_ context.Context, run *synod.Run) (any, error) {
			defer func() { _ = recover() }()
			return nil, errors.Join(run.Step("same", nil, nothing), run.Step("same", nil, nothing))
		},
		"large": func(context.Context, *synod.Run) (any, error) { return strings.Repeat("x", 70_000), nil },
	})
	must(runs.Start(ctx, "sleeper", "r", nil))
	eventually(t, func() bool { return must(runs.Get(ctx, "r")).State == "waiting" })
	is(t, runs.Cancel(ctx, "r"), nil)
	is(t, runs.Result(ctx, "r", nil), synod.ErrRunCanceled)
	equal(t, must(runs.Get(ctx, "r")).Steps[1].Name, "undo")
	for name, words := range map[string]string{"twice": "two steps", "large": "limit"} {
		must(runs.Start(ctx, name, name, nil))
		if err := runs.Result(ctx, name, nil); !strings.Contains(fmt.Sprint(err), words) {
			t.Errorf("%s: got the error %v", name, err)
		}
	}
}

func TestARetryGoesPastACompensationOnlyByForce(t *testing.T) {
	t.Parallel()
	client, _ := withTable(t)
	runs := client.Workflows("retries")
	var isFixed, isIssued atomic.Bool
	ctx := working(t, runs, map[string]synod.Workflow{"book": func(_ context.Context, run *synod.Run) (any, error) {
		if !isFixed.Load() {
			err := run.Step("release", nil, func(*synod.Scope) (any, error) { return nil, nil })
			return nil, errors.Join(err, errors.New("typo"))
		}
		if run.ID == "ends" {
			return nil, nil
		}
		return nil, run.Step("issue", nil, func(*synod.Scope) (any, error) { return isIssued.Swap(true), nil })
	}})
	for _, id := range []string{"ends", "issues"} {
		isFixed.Store(false)
		must(runs.Start(ctx, "book", id, nil))
		equal(t, strings.Contains(fmt.Sprint(runs.Result(ctx, id, nil)), "typo"), true)
		isFixed.Store(true)
		is(t, runs.Retry(ctx, id), nil)
		equal(t, strings.Contains(fmt.Sprint(runs.Result(ctx, id, nil)), `step "release"`), true)
	}
	equal(t, isIssued.Load(), false)
	is(t, errors.Join(runs.ForceRetry(ctx, "issues"), runs.Result(ctx, "issues", nil)), nil)
	equal(t, isIssued.Load(), true)
}

func TestAFixTakesACompensatingRunForwardOnlyByForce(t *testing.T) {
	t.Parallel()
	client, _ := withTable(t)
	runs := client.Workflows("fixes")
	var isFixed, isIssued atomic.Bool
	ctx := working(t, runs, map[string]synod.Workflow{"book": func(_ context.Context, run *synod.Run) (any, error) {
		if !isFixed.Load() {
			err := errors.New("typo")
			run.BeginCompensation("undo", err)
			return nil, errors.Join(err, run.Receive("refund", "refunded", 0, nil))
		}
		return nil, run.Step("issue", nil, func(*synod.Scope) (any, error) { return isIssued.Swap(true), nil })
	}})
	must(runs.Start(ctx, "book", "r", nil))
	eventually(t, func() bool { return must(runs.Get(ctx, "r")).Step == "refund" })
	equal(t, must(runs.Get(ctx, "r")).Steps[0].Error, "typo")
	isFixed.Store(true)
	is(t, runs.Signal(ctx, "r", "refunded", nil), nil)
	equal(t, strings.Contains(fmt.Sprint(runs.Result(ctx, "r", nil)), `step "undo"`), true)
	equal(t, isIssued.Load(), false)
	is(t, errors.Join(runs.ForceRetry(ctx, "r"), runs.Result(ctx, "r", nil)), nil)
	equal(t, isIssued.Load(), true)
}

func TestACancellationReachesTheCompensationInChangedCode(t *testing.T) {
	t.Parallel()
	client, _ := withTable(t)
	runs := client.Workflows("changed")
	var isChanged, isReleased atomic.Bool
	ctx := working(t, runs, map[string]synod.Workflow{"book": func(_ context.Context, run *synod.Run) (any, error) {
		name := "paid"
		if isChanged.Load() {
			name = "renamed"
			if err := run.Sleep("added", 0); err != nil {
				return nil, err
			}
		}
		if err := run.Step("hold", nil, func(*synod.Scope) (any, error) { return nil, nil }); err != nil {
			return nil, err
		}
		err := run.Receive(name, "paid", 0, nil)
		release := func(*synod.Scope) (any, error) { return isReleased.Swap(true), nil }
		return nil, errors.Join(err, run.Step("release", nil, release))
	}})
	must(runs.Start(ctx, "book", "r", nil))
	eventually(t, func() bool { return must(runs.Get(ctx, "r")).Step == "paid" })
	isChanged.Store(true)
	is(t, runs.Cancel(ctx, "r"), nil)
	is(t, runs.Result(ctx, "r", nil), synod.ErrRunCanceled)
	equal(t, isReleased.Load(), true)
}

func TestAStepThatEndsItsGoroutineFailsAndTheRunCompensates(t *testing.T) {
	t.Parallel()
	client, table := withTable(t)
	runs := client.Workflows("exits")
	var calls atomic.Int32
	ctx := working(t, runs, map[string]synod.Workflow{"book": func(_ context.Context, run *synod.Run) (any, error) {
		err := run.Step("charge", nil, func(txn *synod.Scope) (any, error) {
			calls.Add(1)
			txn.Put("t", "charged", 1)
			runtime.Goexit()
			return nil, nil
		}, synod.Attempts(2), synod.Backoff(time.Millisecond))
		return fmt.Sprint(err), run.Step("release", nil, func(txn *synod.Scope) (any, error) {
			txn.Put("t", "released", 1)
			return nil, nil
		})
	}})
	must(runs.Start(ctx, "book", "r", nil))
	var failure string
	is(t, runs.Result(ctx, "r", &failure), nil)
	equal(t, failure, "step charge failed: the step ended its goroutine")
	equal(t, calls.Load(), 2)
	equal(t, keys(table, ""), []string{"released"})
}

func TestAPanicIsAnAttemptOfAStepAndAnOutageIsNot(t *testing.T) {
	t.Parallel()
	client, _ := withTable(t)
	runs := client.Workflows("attempts")
	var calls atomic.Int32
	ctx := working(t, runs, map[string]synod.Workflow{"read": func(_ context.Context, run *synod.Run) (any, error) {
		var data []byte
		err := run.Step("read", &data, func(*synod.Scope) (any, error) {
			switch calls.Add(1) {
			case 1:
				return nil, synod.ErrUnavailable
			case 2:
				panic("broken")
			}
			return []byte{0xff}, nil
		}, synod.Attempts(2), synod.Backoff(time.Millisecond))
		return data, err
	}})
	is(t, errOf(client.Commit(ctx, new(synod.Txn).Start("attempts", "billing/ok", "r", nil))), synod.ErrInvalid)
	is(t, runs.SetSchedule(ctx, "s", "@daily", "billing/ok", nil), synod.ErrInvalid)
	must(runs.Start(ctx, "read", "r", nil))
	var data []byte
	is(t, runs.Result(ctx, "r", &data), nil)
	step := must(runs.Get(ctx, "r")).Steps[0]
	equal(t, data, []byte{0xff})
	equal(t, []any{step.Failures, string(step.Result)}, []any{1, `"/w=="`})
	equal(t, strings.HasPrefix(step.RetriedError, "panic: broken"), true)
}
