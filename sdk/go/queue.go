package synod

import (
	"context"
	"fmt"
	"net/url"
	"time"
)

// Queue has tasks that run at least once. A []byte payload must be UTF-8.
type Queue struct {
	client     *Client
	name, path string
}

// Task is a task as a [Handler] or [Queue.Get] sees it.
type Task struct {
	ID          string
	State       string // "ready", "later", "waiting", "running", "dead" or "succeeded"
	Payload     Value
	Attempt     int // The first is 1.
	Attempts    int
	Error       string // That of the last failed attempt.
	Traceparent string
	Queue       string
	Result      Value // Nil unless the task has succeeded with one.

	DueUnixMilli     uint64  `json:"due_ms"`
	StartedUnixMilli uint64  `json:"started_ms"`
	TimeLimitSeconds float64 `json:"timeout_seconds"` // 0 is no limit.
}

// attempt names this attempt in a request. The due time tells apart submissions with one ID.
func (t Task) attempt() fields {
	return fields{"id": t.ID, "attempt": t.Attempt, "due_ms": t.DueUnixMilli}
}

// Counts has the number of tasks in each state, and of workers.
type Counts struct{ Ready, Later, Waiting, Running, Dead, Workers int }

// TaskOption configures a new task.
type TaskOption func(fields)

// TaskID names a task. It is deduplicated for a day, and Submit is retried after a lost response.
func TaskID(id string) TaskOption { return func(f fields) { setNonZero(f, "id", id) } }

// After names tasks that must succeed first. They must have been submitted with [TaskID].
func After(ids ...string) TaskOption {
	return func(f fields) { f["after"] = append([]string{}, ids...) }
}

// Delay postpones the first attempt.
func Delay(d time.Duration) TaskOption { return func(f fields) { f["delay_seconds"] = d.Seconds() } }

// Priority orders tasks: lower runs first. The default is 5.
func Priority(n int) TaskOption { return func(f fields) { f["priority"] = n } }

// Attempts is the number of failures after which a task is dead. The default is 5.
func Attempts(n int) TaskOption { return func(f fields) { f["attempts"] = n } }

// Backoff is the pause after the first failure. It doubles with each further one.
func Backoff(d time.Duration) TaskOption {
	return func(f fields) { f["backoff_seconds"] = d.Seconds() }
}

// TimeLimit fails an attempt that takes longer, and ends its handler's context.
func TimeLimit(d time.Duration) TaskOption {
	return func(f fields) { f["timeout_seconds"] = d.Seconds() }
}

// KeepResult keeps a task without a [TaskID] for a day after its success.
func KeepResult() TaskOption { return func(f fields) { f["keep_result"] = true } }

// Queue returns a handle, without a request.
func (c *Client) Queue(name string) Queue { return Queue{c, name, pathOf("tasks", name)} }

// Submit returns the new task's ID.
func (q Queue) Submit(ctx context.Context, payload any, options ...TaskOption) (string, error) {
	r := request{notIdempotent, "POST", q.path, withOptions(fields{"payload": encode(payload)}, options)}
	if r.body["id"] != nil {
		r.effect = idempotent
	}
	var task Task
	err := q.client.call(ctx, r, &task)
	return task.ID, err
}

// SubmitOnce submits a task with an ID, and reports whether it is new. A duplicate changes nothing.
// After a lost response, the task that exists may be that of this call.
func (q Queue) SubmitOnce(ctx context.Context, id string, payload any, options ...TaskOption) (bool, error) {
	body := withOptions(fields{"payload": encode(payload)}, options)
	body["id"] = id
	var submission struct{ Duplicate bool }
	err := q.client.call(ctx, request{idempotent, "POST", q.path, body}, &submission)
	return err == nil && !submission.Duplicate, err
}

// SubmitMany submits up to 1,000 tasks in one request, without [TaskID], [After] or [KeepResult].
// After [ErrOutcomeUnknown], some of them may exist.
func (q Queue) SubmitMany(ctx context.Context, payloads []any, options ...TaskOption) ([]string, error) {
	tasks := make([]fields, len(payloads))
	for i, payload := range payloads {
		tasks[i] = withOptions(fields{"payload": encode(payload)}, options)
	}
	var batch struct{ IDs []string }
	err := q.client.call(ctx, request{notIdempotent, "POST", q.path + "/batch", fields{"tasks": tasks}}, &batch)
	return batch.IDs, err
}

// Get looks up a task. One that has succeeded is found only with [TaskID] or [KeepResult].
func (q Queue) Get(ctx context.Context, id string) (task Task, err error) {
	err = q.client.call(ctx, request{noEffect, "GET", q.path + pathOf(id), nil}, &task)
	if err == nil {
		task.Queue = q.name
	}
	return task, err
}

// Tasks lists the tasks in the state "ready", "later", "waiting", "running" or "dead".
func (q Queue) Tasks(ctx context.Context, state string, limit int) ([]Task, error) {
	var listed struct{ Tasks []Task }
	path := fmt.Sprintf("%s?state=%s&limit=%d", q.path, url.QueryEscape(state), limit)
	err := q.client.call(ctx, request{noEffect, "GET", path, nil}, &listed)
	for i := range listed.Tasks {
		listed.Tasks[i].State, listed.Tasks[i].Queue = state, q.name
	}
	return listed.Tasks, err
}

// Cancel removes a task and frees its ID. It returns [ErrConflict] if the task is running or has succeeded.
func (q Queue) Cancel(ctx context.Context, id string) error {
	return q.client.call(ctx, request{notIdempotent, "DELETE", q.path + pathOf(id), nil}, nil)
}

// ForceCancel is Cancel for a task that may be running. Its handler's context ends.
func (q Queue) ForceCancel(ctx context.Context, id string) error {
	return q.client.call(ctx, request{notIdempotent, "DELETE", q.path + pathOf(id) + "?force=true", nil}, nil)
}

// Retry makes a dead task ready again.
func (q Queue) Retry(ctx context.Context, id string) error {
	return q.client.call(ctx, request{notIdempotent, "POST", q.path + pathOf(id, "retry"), nil}, nil)
}

// Counts reports the queue's state.
func (q Queue) Counts(ctx context.Context) (counts Counts, err error) {
	err = q.client.call(ctx, request{noEffect, "GET", q.path, nil}, &counts)
	return counts, err
}
