package synod

import (
	"encoding/json"
	"errors"
	"fmt"
)

// Match these with [errors.Is].
var (
	ErrInvalid      = errors.New("synod: the request is malformed or too large")
	ErrAccessDenied = errors.New("synod: access denied")
	// ErrNotFound is about a row, index, task, schedule, topic or channel. A missing table does not match it.
	ErrNotFound = errors.New("synod: not found")
	ErrNoTable  = errors.New("synod: no such table")
	// ErrConflict means that a lock is held, a counter was not changed, or a task is running.
	ErrConflict        = errors.New("synod: conflict")
	ErrConditionFailed = errors.New("synod: a condition or a bound of the transaction does not hold")
	// ErrAlreadyCommitted means that a function with this request ID has committed within the last hour.
	ErrAlreadyCommitted = errors.New("synod: a function with this request ID has already committed")
	// ErrLeaseLost means that the lock or task may have another holder by now.
	ErrLeaseLost      = errors.New("synod: the lease was lost")
	ErrChannelClosed  = errors.New("synod: the channel is closed")
	ErrClientClosed   = errors.New("synod: the client is closed")
	ErrUnavailable    = errors.New("synod: no node served the request, and it had no effect")
	ErrOutcomeUnknown = errors.New("synod: the request may have taken effect")
)

// These and [ErrLeaseLost] are the causes with which a [Handler]'s context ends.
var (
	ErrTimeLimit    = errors.New("it exceeded its time limit")
	ErrTaskCanceled = errors.New("it was canceled")
)

// DuplicateTaskError means that a transaction changed nothing, because the ID of a task with [RequireNew]
// was taken. Get it with [errors.As]. It also matches [ErrConditionFailed].
type DuplicateTaskError struct{ Task TaskName }

func (e *DuplicateTaskError) Error() string {
	return fmt.Sprintf("synod: the transaction changed nothing: the task ID %q is taken in queue %s",
		e.Task.ID, e.Task.Queue)
}

// Unwrap returns [ErrConditionFailed].
func (e *DuplicateTaskError) Unwrap() error { return ErrConditionFailed }

// Permanent marks a [Handler]'s error as one that another attempt would repeat. The task is then dead
// at once. It returns nil for nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return permanentError{err}
}

type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

var errorsByCode = map[string]error{
	"invalid":           ErrInvalid,
	"too_large":         ErrInvalid,
	"unauthenticated":   ErrAccessDenied,
	"forbidden":         ErrAccessDenied,
	"not_found":         ErrNotFound,
	"no_such_row":       ErrNotFound,
	"no_such_index":     ErrNotFound,
	"no_such_table":     ErrNoTable,
	"conflict":          ErrConflict,
	"already_committed": ErrAlreadyCommitted,
	"lease_lost":        ErrLeaseLost,
	"closed":            ErrChannelClosed,
}

// Error is an error response of the HTTP API.
type Error struct {
	Status  int
	Code    string
	Message string
}

func (e *Error) Error() string { return "synod: " + e.Message }

// Unwrap returns the variable of this package that stands for the code, if there is one.
func (e *Error) Unwrap() error { return errorsByCode[e.Code] }

func parseError(status int, body []byte) (outcome, error) {
	var wire struct{ Error, Code, Happened string }
	if json.Unmarshal(body, &wire) != nil || wire.Happened == "" {
		wire.Error = fmt.Sprintf("HTTP status %d from a proxy, or from a node older than this package: %.200s",
			status, body)
	}
	err := &Error{Status: status, Code: wire.Code, Message: wire.Error}
	switch {
	// A proxy may answer 503 after it has forwarded the request.
	case wire.Happened == "unknown", wire.Happened == "" && status >= 500:
		return unknown, err
	case status == 503:
		return notApplied, err
	}
	return answered, err
}

func hasCode(err error, code string) bool {
	response, ok := errors.AsType[*Error](err)
	return ok && response.Code == code
}

// isTransient reports whether background work should try again later. That includes a full disk.
func isTransient(err error) bool {
	if response, ok := errors.AsType[*Error](err); ok {
		return response.Status >= 500
	}
	return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown)
}
