package synod

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"time"
)

// Then the attempt of a step fails, and its pause applies.
const maxStepConflicts = 100

var (
	// ErrRunCanceled ends one wait of a run that was canceled. Its later steps and waits work as usual.
	ErrRunCanceled = errors.New("synod: the run was canceled")
	// ErrNoSignal means that the timeout of [Run.Receive] has passed.
	ErrNoSignal = errors.New("synod: no signal has come in time")
)

// FailedError means that a run, or the last attempt of a step, has failed. Get it with [errors.As].
type FailedError struct {
	What    string // Such as "step charge" or "run order-17".
	Message string
}

func (e *FailedError) Error() string { return e.What + " failed: " + e.Message }

// Workflow is the function of a workflow. It returns the run's result. An error fails the run, except
// that [ErrRunCanceled] cancels it.
//
// When the run has to wait, its goroutine unwinds with a panic that the worker recovers, and the function
// later runs again from its start. So everything that may differ between two calls belongs in a step.
type Workflow func(ctx context.Context, run *Run) (any, error)

// Run is one run of a [Workflow]. Each of its steps needs its own name. Only the function's goroutine may
// use it, and not within a step.
type Run struct {
	ID      string
	Payload Value

	ctx       context.Context
	workflows Workflows
	turn      uint64
	stored    map[string]StepInfo // Those that the function has not reached yet.
	known     int                 // The number of steps whose outcome the worker has.
	required  []string
	usedNames map[string]bool
	isBusy    bool
	stopped   *interruption
}

// Child is a run that another has started.
type Child struct {
	ID   string
	name string
}

// interruption ends the function's turn, so that it cannot mistake an outage for the failure of a step.
type interruption struct{ err error }

// Work continues runs, as [Queue.Work] runs tasks. A run of an unknown workflow is left to other workers.
// A panic outside a step fails the attempt of the run's task.
func (w Workflows) Work(ctx context.Context, options WorkOptions, functions map[string]Workflow) error {
	return w.queue.Work(ctx, options, func(ctx context.Context, task Task) (err error) {
		defer func() {
			if isOutage(err) {
				// The node does not count an attempt of a task whose error has these words.
				err = fmt.Errorf("Synod could not serve the run: %w", err)
			}
		}()
		var resumed struct {
			Run *struct {
				RunInfo
				Turn          uint64
				RequiredSteps []string `json:"required_steps"`
			}
		}
		err = w.post(ctx, idempotent, task.ID, "resume", fields{"payload": task.Payload}, &resumed)
		if err != nil || resumed.Run == nil {
			return err
		}
		function := functions[resumed.Run.Workflow]
		if function == nil {
			return fmt.Errorf("the worker does not know the workflow %s", resumed.Run.Workflow)
		}
		run := &Run{ID: resumed.Run.ID, Payload: resumed.Run.Payload, ctx: ctx, workflows: w,
			turn: resumed.Run.Turn, known: len(resumed.Run.Steps), required: resumed.Run.RequiredSteps,
			stored: map[string]StepInfo{}, usedNames: map[string]bool{}}
		for _, step := range resumed.Run.Steps {
			run.stored[step.Name] = step
		}
		if err = run.takeTurn(function); errors.Is(err, ErrInvalid) {
			// Another attempt would be refused too.
			_, err = run.post("end", fields{"aborted": err.Error()})
		}
		return err
	})
}

// Step runs a function until it succeeds, and decodes its stored result unless into is nil. What it does
// with its scope commits with that result, exactly once. Any other effect happens at least once.
// After the last attempt, or a [Permanent] error, it returns a [FailedError].
// The function runs on its own goroutine, and a panic or [runtime.Goexit] fails the attempt.
// The options are [Attempts] and [Backoff].
func (r *Run) Step(name string, into any, function func(*Scope) (any, error), options ...TaskOption) error {
	outcome, isStored := r.begin(name)
	for conflicts := 0; !isStored; conflicts++ {
		scope := &Scope{client: r.workflows.queue.client, read: map[rowName]Value{}}
		result, failure := r.attempt(function, scope)
		if scope.outage != nil {
			r.interrupt(scope.outage)
		} else if isOutage(failure) {
			r.interrupt(failure)
		}
		body := withOptions(fields{"name": name}, options)
		if failure == nil {
			body["result"] = encodeJSON(result)
		} else {
			scope.effects, body["error"] = Txn{}, fmt.Sprintf("%.*s", maxErrorRunes, failure)
			if errors.As(failure, new(permanentError)) {
				body["attempts"] = 1
			}
		}
		scope.addConditions()
		body["transaction"] = scope.effects.steps
		var err error
		outcome, err = r.post("step", body)
		if outcome.State == "conflict" && conflicts < maxStepConflicts {
			sleep(r.ctx, rand.N(min(2*time.Millisecond<<min(conflicts, 10), maxConflictPause)))
			continue
		}
		if outcome.State == "conflict" {
			err = errors.New("the rows that it reads have kept changing")
		}
		// A transaction that is refused fails the attempt.
		if err != nil && !isTransient(err) && r.ctx.Err() == nil {
			outcome, err = r.post("step", withOptions(fields{"name": name, "error": err.Error()}, options))
		}
		r.accept(outcome, err)
		isStored = true
	}
	return outcome.decode("step "+name, into)
}

// Sleep waits without occupying a worker.
func (r *Run) Sleep(name string, duration time.Duration) error {
	return r.wait(name, fields{"timeout_seconds": max(duration, 0).Seconds()}).decode("step "+name, nil)
}

// Receive decodes the payload of the oldest signal with the name signal, unless into is nil. After the
// timeout, it returns [ErrNoSignal]. A timeout of 0 sets none.
func (r *Run) Receive(name, signal string, timeout time.Duration, into any) error {
	body := fields{"signal": signal}
	if timeout != 0 {
		body["timeout_seconds"] = max(timeout, 0).Seconds()
	}
	return r.wait(name, body).decode("step "+name, into)
}

// Child starts another run in this queue, which goes on whatever happens to this one.
func (r *Run) Child(name, workflow string, payload any) (Child, error) {
	child := Child{name: name}
	started := r.once("child", name, fields{"workflow": workflow, "payload": encodeJSON(payload)})
	err := started.decode("step "+name, &child.ID)
	return child, err
}

// Join waits for the result of a child. It returns a [FailedError] if that has failed or was canceled.
func (r *Run) Join(child Child, into any) error {
	return r.wait(child.name+":result", fields{"child": child.ID}).decode("run "+child.ID, into)
}

// BeginCompensation stores the cause as a failed step, so that changed code cannot go forward from undone
// steps. Call it before you compensate for an error that no step or wait has returned.
func (r *Run) BeginCompensation(name string, cause error) {
	r.once("step", name, fields{"error": fmt.Sprintf("%.*v", maxErrorRunes, cause), "attempts": 1})
}

// attempt gives the function its own goroutine, because nothing can recover from [runtime.Goexit].
func (r *Run) attempt(function func(*Scope) (any, error), scope *Scope) (result any, failure error) {
	failure = errors.New("the step ended its goroutine")
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() {
			if value := recover(); value != nil {
				failure = fmt.Errorf("panic: %v\n%s", value, debug.Stack())
			}
		}()
		result, failure = function(scope)
	}()
	<-done
	if r.stopped != nil {
		panic(r.stopped)
	}
	return result, failure
}

// failIfSkipped ends a run whose function has not reached all required steps.
func (r *Run) failIfSkipped() {
	for _, name := range r.required {
		if _, isUnreached := r.stored[name]; isUnreached {
			_, err := r.post("end", fields{"skipped": name})
			r.interrupt(err)
		}
	}
}

func (r *Run) takeTurn(function Workflow) (err error) {
	defer func() {
		if r.stopped != nil {
			_ = recover() // It is the interruption, unless the function has recovered that.
			err = r.stopped.err
		}
	}()
	result, failure := function(r.ctx, r)
	switch {
	case r.stopped != nil:
	case failure == nil:
		r.failIfSkipped()
		_, err = r.post("end", fields{"result": encodeJSON(result)})
	case errors.Is(failure, ErrRunCanceled):
		_, err = r.post("end", fields{"canceled": true})
	default:
		_, err = r.post("end", fields{"error": fmt.Sprintf("%.*s", maxErrorRunes, failure)})
	}
	return err
}

// begin returns the stored outcome. Without one, the run is busy until the step has one.
func (r *Run) begin(name string) (StepInfo, bool) {
	switch {
	case r.stopped != nil || r.ctx.Err() != nil:
		r.interrupt(context.Cause(r.ctx))
	case r.isBusy:
		r.interrupt(fmt.Errorf("%w: step %q began during another; use children", ErrInvalid, name))
	case r.usedNames[name]:
		r.interrupt(fmt.Errorf("%w: two steps have the name %q", ErrInvalid, name))
	}
	outcome, isStored := r.stored[name]
	if !isStored {
		r.failIfSkipped()
	}
	delete(r.stored, name)
	r.usedNames[name], r.isBusy = true, !isStored
	return outcome, isStored
}

// wait names an unreached step, so that a wait which changed code has put before it takes no cancellation.
func (r *Run) wait(name string, body fields) StepInfo {
	for unreached := range r.stored {
		body["unreached"] = unreached
		break
	}
	return r.once("wait", name, body)
}

func (r *Run) once(action, name string, body fields) StepInfo {
	outcome, isStored := r.begin(name)
	if !isStored {
		body["name"] = name
		var err error
		outcome, err = r.post(action, body)
		r.accept(outcome, err)
	}
	return outcome
}

func (r *Run) accept(outcome StepInfo, err error) {
	if err != nil || outcome.State == "suspended" || r.stopped != nil {
		r.interrupt(err)
	}
	r.isBusy = false
	r.known++
}

func (r *Run) interrupt(err error) {
	if r.stopped == nil {
		r.stopped = &interruption{err}
	}
	panic(r.stopped)
}

func (r *Run) post(action string, body fields) (outcome StepInfo, err error) {
	body["turn"], body["known_steps"] = r.turn, r.known
	err = r.workflows.post(r.ctx, idempotent, r.ID, action, body, &outcome)
	return outcome, err
}

func (s StepInfo) decode(what string, into any) error {
	switch s.State {
	case "succeeded":
		if into == nil {
			return nil
		}
		if data, ok := into.(*[]byte); ok {
			return json.Unmarshal(s.Result, data)
		}
		return s.Result.Decode(into)
	case "timed_out":
		return ErrNoSignal
	case "canceled":
		return ErrRunCanceled
	}
	return &FailedError{what, s.Error}
}

// isOutage reports whether Synod could not serve a request that its caller still wanted.
func isOutage(err error) bool {
	return isTransient(err) && !errors.Is(err, context.Canceled)
}
