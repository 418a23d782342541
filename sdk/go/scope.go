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

const maxConflictPause = 100 * time.Millisecond

// Scope is one run of the function given to [Client.Transact]. It is not safe for concurrent use.
type Scope struct {
	client  *Client
	read    map[rowName]Value
	effects Txn
}

type rowName struct{ table, key string }

// Transact runs a function as one transaction. Its writes are committed if it returns nil and the rows
// that it has read are unchanged. After a conflict it runs again, so it should have no other effects.
// If conflicts last for the client's timeout, the error is [ErrConditionFailed].
func (c *Client) Transact(ctx context.Context, function func(*Scope) error) error {
	start := time.Now()
	for pause := 2 * time.Millisecond; ; pause = min(2*pause, maxConflictPause) {
		scope := &Scope{client: c, read: map[rowName]Value{}}
		failure := function(scope)
		if failure != nil {
			// Its reads are still checked, because it may have failed on values that never existed together.
			scope.effects = Txn{}
		}
		err := scope.commit(ctx)
		if err == nil {
			return failure
		}
		if !errors.Is(err, ErrConditionFailed) || time.Since(start) >= c.config.Timeout {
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

// Finish is [Txn.Finish].
func (s *Scope) Finish(task Task, result any) { s.effects.Finish(task, result) }

func (s *Scope) value(ctx context.Context, table, key string) (Value, error) {
	for _, write := range slices.Backward(s.effects.steps["write"]) {
		switch {
		case write["table"] != table:
		case write["delete"] == rowKey(key):
			return nil, nil
		case write["put"] == rowKey(key):
			return storedBytes(write["value"])
		}
	}
	value, isKnown := s.read[rowName{table, key}]
	if !isKnown {
		if err := s.client.Table(table).Get(ctx, key, &value); err != nil && !hasCode(err, "no_such_row") {
			return nil, err
		}
		s.read[rowName{table, key}] = value
	}
	return value, nil
}

func (s *Scope) commit(ctx context.Context) error {
	if len(s.read) <= 1 && len(s.effects.steps) == 0 {
		return nil
	}
	for row, value := range s.read {
		if value == nil {
			s.effects.WhenAbsent(row.table, row.key)
		} else {
			s.effects.WhenEqual(row.table, row.key, value)
		}
	}
	_, err := s.client.Commit(ctx, &s.effects)
	return err
}
