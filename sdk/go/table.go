package synod

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	maxUpdateAttempts = 100
	pageRows          = 1000
)

// Table has rows by key. Every write is a transaction with a request ID, so its retries are safe.
type Table struct {
	client *Client
	name   string
}

// TableOptions are the settings of a new table. Zero values select the cluster's defaults.
type TableOptions struct {
	Scheme     string // "hash", "modulo" or "range"
	Partitions int
	Replicas   int
}

// ScanOptions select the rows of [Table.ScanWith]. The zero value selects all.
type ScanOptions struct {
	Prefix     string
	Start, End string // From Start to before End. Start is the lower bound in reverse too.
	// Bounds is "text" to compare Start and End by bytes, or "id" to select only numeric keys.
	// If it is empty, a bound of digits is an ID.
	Bounds  string
	Reverse bool
	Limit   int // The most rows in total.
}

// Row is a result of [Table.Scan].
type Row struct {
	Key   string
	Value Value
}

// Table returns a handle, without a request.
func (c *Client) Table(name string) Table { return Table{c, name} }

// Create creates the table. One that exists keeps its rows and settings.
func (t Table) Create(ctx context.Context, options TableOptions) error {
	body := fields{}
	setNonZero(body, "scheme", options.Scheme)
	setNonZero(body, "partitions", options.Partitions)
	setNonZero(body, "replicas", options.Replicas)
	err := t.client.call(ctx, request{idempotent, "PUT", pathOf("tables", t.name), body}, nil)
	if hasCode(err, "table_exists") {
		return nil
	}
	return err
}

// Drop deletes the table with all its rows.
func (t Table) Drop(ctx context.Context) error {
	return t.client.call(ctx, request{notIdempotent, "DELETE", pathOf("tables", t.name), nil}, nil)
}

// Get decodes a row as [Value.Decode] does, or returns [ErrNotFound].
func (t Table) Get(ctx context.Context, key string, into any) error {
	var row Row
	r := request{noEffect, "GET", pathOf("tables", t.name, "rows", key), nil}
	if err := t.client.call(ctx, r, &row); err != nil {
		return err
	}
	return row.Value.Decode(into)
}

// Deadline returns when a row expires, or the zero time for never, or [ErrNotFound].
func (t Table) Deadline(ctx context.Context, key string) (time.Time, error) {
	var row map[string]json.RawMessage
	r := request{noEffect, "GET", pathOf("tables", t.name, "rows", key) + "?deadline=true", nil}
	if err := t.client.call(ctx, r, &row); err != nil {
		return time.Time{}, err
	}
	var unixMilli *int64
	if err := json.Unmarshal(row["deadline_ms"], &unixMilli); err != nil {
		return time.Time{}, fmt.Errorf("%w: the node cannot report deadlines: it is older than 0.5.0", ErrInvalid)
	}
	if unixMilli == nil {
		return time.Time{}, nil
	}
	return time.UnixMilli(*unixMilli), nil
}

// Put writes a row.
func (t Table) Put(ctx context.Context, key string, value any) error {
	_, err := t.client.Commit(ctx, new(Txn).Put(t.name, key, value))
	return err
}

// PutWithTTL writes a row that expires. A later Put removes the deadline.
func (t Table) PutWithTTL(ctx context.Context, key string, value any, ttl time.Duration) error {
	_, err := t.client.Commit(ctx, new(Txn).PutWithTTL(t.name, key, value, ttl))
	return err
}

// PutKeepTTL writes a row, and keeps the deadline that it has.
func (t Table) PutKeepTTL(ctx context.Context, key string, value any) error {
	_, err := t.client.Commit(ctx, new(Txn).PutKeepTTL(t.name, key, value))
	return err
}

// Delete deletes a row if it exists.
func (t Table) Delete(ctx context.Context, key string) error {
	_, err := t.client.Commit(ctx, new(Txn).Delete(t.name, key))
	return err
}

// Scan yields the rows from start to before end, in key order. An empty bound is open.
// The rows are not a snapshot.
func (t Table) Scan(ctx context.Context, start, end string) iter.Seq2[Row, error] {
	return t.ScanWith(ctx, ScanOptions{Start: start, End: end})
}

// ScanWith is Scan with a prefix, typed bounds, a direction or a limit.
func (t Table) ScanWith(ctx context.Context, options ScanOptions) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		query, cursorName := options.query()
		t.readPages(ctx, pathOf("tables", t.name, "rows"), query, cursorName, options.Limit, yield)
	}
}

func (t Table) readPages(
	ctx context.Context, route string, query url.Values, cursorName string, limit int, yield func(Row, error) bool,
) {
	for left := cmp.Or(limit, math.MaxInt); left != 0; {
		query.Set("limit", strconv.Itoa(min(left, pageRows)))
		var page struct {
			Rows []Row
			Next *string
		}
		path := route + "?" + strings.ReplaceAll(query.Encode(), "+", "%20")
		if err := t.client.call(ctx, request{noEffect, "GET", path, nil}, &page); err != nil {
			yield(Row{}, err)
			return
		}
		for _, row := range page.Rows {
			if !yield(row, nil) {
				return
			}
		}
		if page.Next == nil {
			return
		}
		query.Set(cursorName, *page.Next)
		left -= len(page.Rows)
	}
}

func (o ScanOptions) query() (query url.Values, cursorName string) {
	query = url.Values{}
	for name, value := range map[string]string{"prefix": o.Prefix, "from": o.Start, "to": o.End, "bounds": o.Bounds} {
		if value != "" {
			query.Set(name, value)
		}
	}
	if o.Reverse {
		query.Set("reverse", "true")
	} else if o.Prefix == "" && o.Bounds == "" {
		return query, "from" // A node of 0.3.0 has no cursor.
	}
	return query, "cursor"
}

// selection returns the same scan for a transaction's condition.
func (o ScanOptions) selection() fields {
	selection := fields{"prefix": o.Prefix, "from": o.Start, "to": o.End, "bounds": o.Bounds, "reverse": o.Reverse}
	setNonZero(selection, "limit", o.Limit)
	return selection
}

// Update reads a row, lets change modify it, and stores it. An absent row is the zero value.
// After a conflict with another writer, change runs again. The row keeps its deadline.
func Update[T any](ctx context.Context, t Table, key string, change func(*T) error) error {
	pause := time.Millisecond
	for range maxUpdateAttempts {
		var (
			old   Value
			value T
		)
		err := t.Get(ctx, key, &old)
		exists := err == nil
		if exists {
			err = old.Decode(&value)
		} else if errors.Is(err, ErrNotFound) {
			err = nil
		}
		if err != nil {
			return err
		}
		if err := change(&value); err != nil {
			return err
		}
		if !exists {
			_, err = t.client.Commit(ctx, new(Txn).WhenAbsent(t.name, key).Put(t.name, key, value))
		} else {
			unchanged := func() *Txn { return new(Txn).WhenEqual(t.name, key, old) }
			if _, err = t.client.Commit(ctx, unchanged().PutKeepTTL(t.name, key, value)); cannotKeepTTL(err) {
				_, err = t.client.Commit(ctx, unchanged().Put(t.name, key, value))
			}
		}
		if !errors.Is(err, ErrConditionFailed) {
			return err
		}
		pause = min(2*pause, maxPause)
		sleep(ctx, rand.N(pause))
	}
	return ErrConditionFailed
}
