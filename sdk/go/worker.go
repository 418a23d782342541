package synod

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"slices"
	"sync"
	"time"
	"unicode/utf8"
)

const (
	maxBatch = 128
	// A full batch of errors and results fits into one request, even if JSON escapes every character.
	maxErrorRunes       = 1800
	maxBatchResultBytes = 256 << 10
	maxResultBytes      = 64 << 10
	checkInterval       = time.Second
	// A longer time limit could overflow a Duration.
	maxTimeLimitSeconds = 1e9
)

// Handler runs one attempt of a task. An error or a panic fails the attempt. The context has the
// task's [Traceparent], and ends if the worker loses its lease, at the [TimeLimit], or after
// [Queue.ForceCancel]. The handler keeps its slot until it returns.
type Handler func(ctx context.Context, task Task) error

// ResultHandler is a [Handler] that returns the task's result, or nil for none. A result that is not
// UTF-8 or exceeds 64 KiB fails the attempt.
type ResultHandler func(ctx context.Context, task Task) (any, error)

// WorkOptions configure [Queue.Work].
type WorkOptions struct {
	Slots int           // Tasks that run at a time. The default is 16.
	TTL   time.Duration // How long a crashed worker keeps its tasks. The default is 10 s.
}

// Work runs tasks, also across outages. When the context ends, it finishes the running tasks and
// returns nil. It returns an error that waiting cannot resolve, such as [ErrAccessDenied].
func (q Queue) Work(ctx context.Context, options WorkOptions, handler Handler) error {
	return q.WorkWithResults(ctx, options, func(ctx context.Context, task Task) (any, error) {
		return nil, handler(ctx, task)
	})
}

// WorkWithResults is Work that stores the results of tasks with a [TaskID] or [KeepResult].
func (q Queue) WorkWithResults(ctx context.Context, options WorkOptions, handler ResultHandler) error {
	if options.Slots < 0 {
		return fmt.Errorf("%w: a worker needs at least one slot", ErrInvalid)
	}
	for ctx.Err() == nil {
		lease, err := q.client.grant(ctx, options.TTL)
		if err == nil {
			w := worker{Queue: q, lease: lease, handler: handler, slots: cmp.Or(options.Slots, 16),
				held: map[*Task]heldTask{}, hasRoom: make(chan struct{}, 1)}
			err = w.run(ctx)
		}
		if err != nil && !isTransient(err) && !errors.Is(err, ErrLeaseLost) {
			return err
		}
		if sleep(ctx, maxPause) {
			q.client.config.Logger.Warn("the worker needs a new lease", "queue", q.path, "error", err)
		}
	}
	return nil
}

// worker runs tasks under one lease. One claim and one finish are in flight at a time, each with as
// many tasks as have accumulated.
type worker struct {
	Queue
	lease    *lease
	handler  ResultHandler
	slots    int
	handlers sync.WaitGroup
	hasRoom  chan struct{}

	mayHaveMissedTasks bool

	mutex    sync.Mutex
	held     map[*Task]heldTask // Claimed, and not yet acknowledged as finished.
	outcomes []taskOutcome
}

type heldTask struct {
	startedAt time.Time
	stop      context.CancelCauseFunc
}

type taskOutcome struct {
	task   *Task
	result Value
	err    error
}

func (w *worker) run(ctx context.Context) error {
	defer w.lease.revoke()
	go w.stopCanceledTasks()
	ctx, cancel := w.lease.bind(ctx)
	defer cancel()
	for ctx.Err() == nil && w.lease.ctx.Err() == nil {
		if room := w.room(); room > 0 {
			w.claim(ctx, room, pollTime)
			continue
		}
		select {
		case <-w.hasRoom:
		case <-ctx.Done():
		}
	}
	// The canceled claim may have taken tasks, which would otherwise lose an attempt.
	w.claim(w.lease.ctx, 0, 0)
	w.handlers.Wait()
	return context.Cause(w.lease.ctx)
}

func (w *worker) room() int {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	running := len(w.held) - len(w.outcomes)
	return min(w.slots-running, 2*w.slots-len(w.held), maxBatch)
}

func (w *worker) known() []fields {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	known := []fields{}
	for task := range w.held {
		known = append(known, task.attempt())
	}
	return known
}

// claim starts new tasks. Once a response was lost, it lists the known ones, and the node resends the
// others. It does not always, because the node then reads the running tasks of all workers.
func (w *worker) claim(ctx context.Context, count int, wait time.Duration) {
	var claimed struct{ Tasks []*Task }
	body := fields{"lease": w.lease.id, "count": count, "wait": wait.Seconds()}
	if !w.mayHaveMissedTasks {
		err := w.client.call(ctx, request{notIdempotent, "POST", w.path + "/claim", body}, &claimed)
		w.mayHaveMissedTasks = err != nil
	}
	if w.mayHaveMissedTasks {
		body["known"] = w.known()
		w.call(ctx, "/claim", body, &claimed)
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for _, task := range claimed.Tasks {
		// This context outlives a handler that returns in time, because its goroutines may still use it.
		// As a child of the lease's, it would never be freed.
		taskCtx, stop := context.WithCancelCause(context.WithoutCancel(w.lease.ctx))
		task.State, task.Queue, w.held[task] = "running", w.name, heldTask{time.Now(), stop}
		w.handlers.Go(func() { w.handle(taskCtx, stop, task) })
	}
}

func (w *worker) handle(ctx context.Context, stop context.CancelCauseFunc, task *Task) {
	var result Value
	err := errors.New("the handler ended its goroutine")
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("panic: %v\n%s", value, debug.Stack())
		}
		if err != nil {
			w.client.config.Logger.Warn("task failed", "id", task.ID, "attempt", task.Attempt, "error", err)
		}
		w.finish(taskOutcome{task, result, err})
	}()
	defer context.AfterFunc(w.lease.ctx, func() { stop(context.Cause(w.lease.ctx)) })()
	if task.TimeLimitSeconds > 0 {
		limit := time.Duration(min(task.TimeLimitSeconds, maxTimeLimitSeconds) * float64(time.Second))
		defer time.AfterFunc(limit, func() { stop(ErrTimeLimit) }).Stop()
	}
	returned, failure := w.handler(WithTraceparent(ctx, task.Traceparent), *task)
	if err = context.Cause(ctx); err == nil {
		err = failure
	}
	if err == nil && returned != nil {
		result, err = encodeResult(returned)
	}
}

// encodeResult refuses a result that would make the node refuse the whole batch.
func encodeResult(returned any) (Value, error) {
	result, err := storedBytes(encode(returned))
	if len(result) > maxResultBytes || !utf8.Valid(result) {
		return nil, fmt.Errorf("a result must be UTF-8 of at most %d bytes", maxResultBytes)
	}
	return result, err
}

// stopCanceledTasks runs until the lease ends. Short tasks cause no requests.
func (w *worker) stopCanceledTasks() {
	type submission struct {
		ID  string `json:"id"`
		Due uint64 `json:"due_ms"`
	}
	for sleep(w.lease.ctx, checkInterval) {
		var running []submission
		w.mutex.Lock()
		for task, held := range w.held {
			if time.Since(held.startedAt) >= checkInterval {
				running = append(running, submission{task.ID, task.DueUnixMilli})
			}
		}
		w.mutex.Unlock()
		for batch := range slices.Chunk(running, maxBatch) {
			var checked struct{ Canceled []submission }
			err := w.client.call(w.lease.ctx, request{noEffect, "POST", w.path + "/check", fields{"tasks": batch}}, &checked)
			var refusal *Error
			isOlderNode := errors.As(err, &refusal) && refusal.Status == http.StatusMethodNotAllowed
			if err != nil && !isOlderNode && w.lease.ctx.Err() == nil {
				w.client.config.Logger.Warn("cannot check for canceled tasks", "error", err)
			}
			w.mutex.Lock()
			for task, held := range w.held {
				if slices.Contains(checked.Canceled, submission{task.ID, task.DueUnixMilli}) {
					held.stop(ErrTaskCanceled)
				}
			}
			w.mutex.Unlock()
		}
	}
}

// finish adds an outcome. The caller that adds the first one sends batches until none is left.
func (w *worker) finish(outcome taskOutcome) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.outcomes = append(w.outcomes, outcome)
	w.signalRoom()
	if len(w.outcomes) > 1 {
		return
	}
	for len(w.outcomes) > 0 {
		batch := firstBatch(w.outcomes)
		w.mutex.Unlock()
		tasks := make([]fields, len(batch))
		for i, o := range batch {
			tasks[i] = o.task.attempt()
			if o.err != nil {
				tasks[i]["error"] = fmt.Sprintf("%.*s", maxErrorRunes, o.err)
				if errors.As(o.err, new(permanentError)) {
					tasks[i]["retry"] = false
				}
			} else if o.result != nil {
				tasks[i]["result"] = o.result
			}
		}
		w.call(w.lease.ctx, "/finish", fields{"tasks": tasks}, nil)
		w.mutex.Lock()
		for _, o := range batch {
			delete(w.held, o.task)
		}
		w.outcomes = w.outcomes[len(batch):]
		w.signalRoom()
	}
}

func firstBatch(outcomes []taskOutcome) []taskOutcome {
	size := 0
	for i, outcome := range outcomes {
		if size += len(outcome.result); i == maxBatch || size > maxBatchResultBytes {
			return outcomes[:i]
		}
	}
	return outcomes
}

func (w *worker) signalRoom() {
	select {
	case w.hasRoom <- struct{}{}:
	default:
	}
}

// call retries until the context ends. A permanent error ends the lease, and becomes its cause.
func (w *worker) call(ctx context.Context, action string, body fields, result any) {
	body["lease"] = w.lease.id
	for {
		err := w.client.call(ctx, request{idempotent, "POST", w.path + action, body}, result)
		if err == nil {
			return
		}
		if !isTransient(err) {
			w.lease.end(err)
			return
		}
		if !sleep(ctx, maxPause) {
			return
		}
		w.client.config.Logger.Warn("the worker repeats a request", "error", err)
	}
}
