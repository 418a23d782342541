package synod

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"iter"
	"net/url"
)

// Workflows has the runs of one queue, which should have no other tasks. Payloads and results are JSON,
// so a []byte is stored in Base64. A [Value] is taken to be JSON already.
type Workflows struct {
	queue Queue
	path  string
}

// RunInfo describes a run. Only [Workflows.Get] fills in Payload, Result and Steps.
type RunInfo struct {
	ID, Workflow    string
	State           string // "running", "waiting", "succeeded", "failed" or "canceled"
	Step            string // Where it waits.
	Error, Parent   string
	Payload, Result Value
	Steps           []StepInfo

	StartedUnixMilli uint64 `json:"started_ms"`
	SinceUnixMilli   uint64 `json:"since_ms"` // When it got its state.
}

// StepInfo is an entry of a run's history. The HTTP reference lists the kinds and the states.
type StepInfo struct {
	Name, Kind, State string
	Failures          int
	Result            Value
	Error             string
	RetriedError      string `json:"retried_error"` // The last error of an attempt that was retried.

	StartedUnixMilli uint64 `json:"started_ms"`
	EndedUnixMilli   uint64 `json:"ended_ms"`
}

// Workflows returns a handle, without a request.
func (c *Client) Workflows(queue string) Workflows {
	return Workflows{c.Queue(queue), pathOf("workflows", queue)}
}

// Start starts a run, and reports whether it is new. If one with this ID exists, nothing changes.
// After a lost response, the run that exists may be that of this call.
func (w Workflows) Start(ctx context.Context, workflow, id string, payload any) (bool, error) {
	var started struct{ Duplicate bool }
	body := fields{"workflow": workflow, "id": id, "payload": encodeJSON(payload)}
	err := w.queue.client.call(ctx, request{idempotent, "POST", w.path, body}, &started)
	return err == nil && !started.Duplicate, err
}

// Start starts a run of a workflow, unless one with this ID exists.
func (t *Txn) Start(queue, workflow, id string, payload any) *Txn {
	task := fields{"queue": queue, "id": id, "workflow": workflow, "payload": encodeJSON(payload)}
	return t.step("enqueue", task)
}

// Start is [Txn.Start].
func (s *Scope) Start(queue, workflow, id string, payload any) {
	s.effects.Start(queue, workflow, id, payload)
}

// SetSchedule starts a run with the ID "id@TIME" at these times. It is one of the queue's schedules, and
// takes the option [TimeZone].
func (w Workflows) SetSchedule(
	ctx context.Context, id, cron, workflow string, payload any, options ...TaskOption,
) error {
	body := withOptions(fields{"cron": cron, "workflow": workflow, "payload": encodeJSON(payload)}, options)
	return w.queue.client.call(ctx, request{idempotent, "PUT", pathOf("schedules", w.queue.name, id), body}, nil)
}

// Signal sends a signal, which the run keeps until it waits for one with this name.
func (w Workflows) Signal(ctx context.Context, id, name string, payload any) error {
	return w.SignalOnce(ctx, id, name, rand.Text(), payload)
}

// SignalOnce is like [Workflows.Signal], but a run gets only one signal with this signalID.
func (w Workflows) SignalOnce(ctx context.Context, id, name, signalID string, payload any) error {
	return w.post(ctx, idempotent, id, "signal", fields{"name": name, "id": signalID, "payload": encodeJSON(payload)}, nil)
}

// Result waits until the run has ended, and decodes its result unless into is nil. It returns a
// [FailedError] or [ErrRunCanceled] if the run has none.
func (w Workflows) Result(ctx context.Context, id string, into any) error {
	for {
		var run RunInfo
		if err := w.post(ctx, noEffect, id, "result", fields{"wait": pollTime.Seconds()}, &run); err != nil {
			// The end of the caller's wait is no outage, which a step would retry without limit.
			return cmp.Or(ctx.Err(), err)
		}
		if run.State != "running" && run.State != "waiting" {
			return StepInfo{State: run.State, Result: run.Result, Error: run.Error}.decode("run "+id, into)
		}
	}
}

// Cancel ends the run's current or next wait with [ErrRunCanceled]. It does nothing if the run has ended.
func (w Workflows) Cancel(ctx context.Context, id string) error {
	return w.post(ctx, idempotent, id, "cancel", nil, nil)
}

// ForceCancel ends a run at once, also a failed one. Its function cannot compensate.
func (w Workflows) ForceCancel(ctx context.Context, id string) error {
	return w.post(ctx, idempotent, id, "cancel", fields{"force": true}, nil)
}

// Retry continues a failed run after its stored steps. It fails again if its function skips one of them.
func (w Workflows) Retry(ctx context.Context, id string) error {
	return w.post(ctx, notIdempotent, id, "retry", nil, nil)
}

// ForceRetry is like [Workflows.Retry], and the function may skip stored steps, even a compensation.
func (w Workflows) ForceRetry(ctx context.Context, id string) error {
	return w.post(ctx, notIdempotent, id, "retry", fields{"force": true}, nil)
}

// Get returns a run with its steps.
func (w Workflows) Get(ctx context.Context, id string) (run RunInfo, err error) {
	err = w.queue.client.call(ctx, request{noEffect, "GET", w.path + pathOf(id), nil}, &run)
	return run, err
}

// Runs lists the runs in a state, or all for "". In each state, the most recently changed come first.
func (w Workflows) Runs(ctx context.Context, state string) iter.Seq2[RunInfo, error] {
	return func(yield func(RunInfo, error) bool) {
		query := url.Values{}
		if state != "" {
			query.Set("state", state)
		}
		for {
			var page struct {
				Runs []RunInfo
				Next string
			}
			if err := w.queue.client.call(ctx, request{noEffect, "GET", w.path + "?" + query.Encode(), nil}, &page); err != nil {
				yield(RunInfo{}, err)
				return
			}
			for _, run := range page.Runs {
				if !yield(run, nil) {
					return
				}
			}
			if page.Next == "" {
				return
			}
			query.Set("cursor", page.Next)
		}
	}
}

func (w Workflows) post(ctx context.Context, effect effect, id, action string, body fields, result any) error {
	return w.queue.client.call(ctx, request{effect, "POST", w.path + pathOf(id, action), body}, result)
}

// encodeJSON is like encode, but does not store a []byte as it is.
func encodeJSON(value any) json.Marshaler {
	if data, ok := value.([]byte); ok {
		return encode(&data)
	}
	return encode(value)
}
