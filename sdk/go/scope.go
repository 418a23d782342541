package synod

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	maxConflictPause = 100 * time.Millisecond
	maxTxnSteps      = 1000
)

// Scope is one run of the function given to [Client.Transact]. It is not safe for concurrent use.
type Scope struct {
	client  *Client
	read    map[rowName]Value
	scans   []fields // A condition for each scan.
	effects Txn
	outage  error // A workflow must learn of an outage, whatever its step does with the error.
}

type rowName struct{ table, key string }

// Transact runs a function as one transaction. Its writes are committed if it returns nil and the rows
// that it has read are unchanged. After a conflict it runs again, so it should have no other effects.
// If conflicts last for the client's timeout, or an Add is out of bounds, the error is [ErrConditionFailed].
// A taken ID of a task with [RequireNew] ends it with a [DuplicateTaskError].
func (c *Client) Transact(ctx context.Context, function func(*Scope) error) error {
	return c.transact(ctx, nil, function)
}

// TransactOnce is like [Client.Transact], but for an hour only one function with this request ID can
// write. The others get [ErrAlreadyCommitted], whatever they return.
func (c *Client) TransactOnce(ctx context.Context, requestID string, function func(*Scope) error) error {
	return c.transact(ctx, &requestID, function)
}

func (c *Client) transact(ctx context.Context, requestID *string, function func(*Scope) error) error {
	start := time.Now()
	for pause := 2 * time.Millisecond; ; pause = min(2*pause, maxConflictPause) {
		scope := &Scope{client: c, read: map[rowName]Value{}}
		failure := function(scope)
		if failure != nil {
			// Its reads are still checked, because it may have failed on values that never existed together.
			scope.effects = Txn{}
		}
		scope.effects.once = requestID
		result, err := scope.commit(ctx)
		if err == nil {
			return failure
		}
		// A node names a bound or a task only if all conditions hold, so the function's reads were current.
		isConflict := errors.Is(err, ErrConditionFailed) && (result.Failed == nil || result.Failed.Kind == "when")
		if !isConflict || time.Since(start) >= c.config.Timeout {
			return err
		}
		if !sleep(ctx, rand.N(pause)) {
			return fmt.Errorf("%w (%w)", err, ctx.Err())
		}
	}
}

// Get is like [Table.Get]. It sees this run's own writes, and otherwise the same value each time.
func (s *Scope) Get(ctx context.Context, table, key string, into any) error {
	value, err := s.value(ctx, table, key)
	if err != nil {
		return err
	}
	return Value(bytes.Clone(value)).Decode(into)
}

// Scan is like [Table.ScanWith], and the function commits only if it would still find the same rows.
// It must come before the function's writes to this table.
func (s *Scope) Scan(ctx context.Context, table string, options ScanOptions) ([]Row, error) {
	if slices.ContainsFunc(s.effects.steps["write"], func(write fields) bool { return write["table"] == table }) {
		return nil, fmt.Errorf("%w: a function must scan table %s before it writes to it", ErrInvalid, table)
	}
	var rows []Row
	for row, err := range s.client.Table(table).ScanWith(ctx, options) {
		if err != nil {
			return nil, s.noteOutage(err)
		}
		if rows = append(rows, row); len(rows) >= maxTxnSteps {
			return nil, fmt.Errorf("%w: a scan in a transaction must find fewer than %d rows", ErrInvalid, maxTxnSteps)
		}
	}
	keys := []any{}
	for i, row := range rows {
		keys = append(keys, rowKey(row.Key))
		// If the row was absent at first, the commit fails anyway.
		if first, isKnown := s.read[rowName{table, row.Key}]; !isKnown {
			s.read[rowName{table, row.Key}] = bytes.Clone(row.Value)
		} else if first != nil {
			rows[i].Value = bytes.Clone(first)
		}
	}
	s.scans = append(s.scans, fields{"table": table, "scan": options.selection(), "keys": keys})
	return rows, nil
}

// Add is [Txn.Add]. It does not read the row, so other additions cause no conflict.
func (s *Scope) Add(table, key string, amount int64, bounds ...Bound) {
	s.effects.Add(table, key, amount, bounds...)
}

// Put is [Txn.Put].
func (s *Scope) Put(table, key string, value any) { s.effects.Put(table, key, value) }

// PutWithTTL is [Txn.PutWithTTL].
func (s *Scope) PutWithTTL(table, key string, value any, ttl time.Duration) {
	s.effects.PutWithTTL(table, key, value, ttl)
}

// PutKeepTTL is [Txn.PutKeepTTL].
func (s *Scope) PutKeepTTL(table, key string, value any) { s.effects.PutKeepTTL(table, key, value) }

// Delete is [Txn.Delete].
func (s *Scope) Delete(table, key string) { s.effects.Delete(table, key) }

// Publish is [Txn.Publish].
func (s *Scope) Publish(topic string, event Event) { s.effects.Publish(topic, event) }

// Enqueue is [Txn.Enqueue].
func (s *Scope) Enqueue(queue string, payload any, options ...TaskOption) {
	s.effects.Enqueue(queue, payload, options...)
}

// Cancel is [Txn.Cancel].
func (s *Scope) Cancel(queue, id string) { s.effects.Cancel(queue, id) }

// Finish is [Txn.Finish].
func (s *Scope) Finish(task Task, result any) { s.effects.Finish(task, result) }

func (s *Scope) value(ctx context.Context, table, key string) (Value, error) {
	for _, write := range slices.Backward(s.effects.steps["write"]) {
		switch {
		case write["table"] != table:
		case write["delete"] == rowKey(key):
			return nil, nil
		case write["add"] == rowKey(key):
			return nil, fmt.Errorf("%w: a function cannot read a row after it has added to it", ErrInvalid)
		case write["put"] == rowKey(key):
			return storedBytes(write["value"])
		}
	}
	value, isKnown := s.read[rowName{table, key}]
	if !isKnown {
		if err := s.client.Table(table).Get(ctx, key, &value); err != nil && !hasCode(err, "no_such_row") {
			return nil, s.noteOutage(err)
		}
		s.read[rowName{table, key}] = value
	}
	return value, nil
}

func (s *Scope) noteOutage(err error) error {
	if isOutage(err) {
		s.outage = err
	}
	return err
}

func (s *Scope) commit(ctx context.Context) (Result, error) {
	if len(s.read) <= 1 && len(s.scans) == 0 && len(s.effects.steps) == 0 && s.effects.once == nil {
		return Result{}, nil
	}
	s.addConditions()
	return s.client.Commit(ctx, &s.effects)
}

func (s *Scope) addConditions() {
	for _, condition := range s.scans {
		s.effects.step("when", condition)
	}
	for row, value := range s.read {
		if value == nil {
			s.effects.WhenAbsent(row.table, row.key)
		} else {
			s.effects.WhenEqual(row.table, row.key, value)
		}
	}
}
