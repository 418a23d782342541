package synod

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/url"
	"time"
)

// Index describes a secondary index of a table.
type Index struct {
	Name   string
	Fields []string // JSON Pointers, such as "/address/city".
	Ready  bool     // It has been built for all rows.
}

// IndexScanOptions select the rows of [Table.ScanIndex]. The zero value selects all that the index has.
// Each value is a string, a number or a bool. In Equal, nil stands for JSON's null.
type IndexScanOptions struct {
	Equal      []any  // The values of the first fields.
	Start, End any    // The next field is from Start to before End. A nil bound is open.
	Prefix     string // Of the rows' keys. With a hash tag, only one partition is asked.
	Reverse    bool
	Limit      int // The most rows in total.
}

// CreateIndex indexes the rows by these fields, such as "owner" or "/address/city", and waits for the
// build, which continues if ctx ends. An index that exists must have the same fields.
func (t Table) CreateIndex(ctx context.Context, name string, fieldNames ...string) error {
	path := pathOf("tables", t.name, "indexes", name)
	next := request{idempotent, "PUT", path, fields{"fields": append([]string{}, fieldNames...)}}
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, maxPause) {
		var index struct {
			Ready    bool
			Obstacle string
		}
		if err := t.client.call(ctx, next, &index); err != nil || index.Ready {
			return err
		}
		if index.Obstacle != "" {
			return &Error{Code: "quota_exceeded", Message: index.Obstacle}
		}
		sleep(ctx, pause)
		next = request{noEffect, "GET", path, nil}
	}
}

// DropIndex deletes an index, or returns [ErrNotFound].
func (t Table) DropIndex(ctx context.Context, name string) error {
	return t.client.call(ctx, request{notIdempotent, "DELETE", pathOf("tables", t.name, "indexes", name), nil}, nil)
}

// Indexes lists the table's indexes by name.
func (t Table) Indexes(ctx context.Context) ([]Index, error) {
	var found struct{ Indexes []Index }
	err := t.client.call(ctx, request{noEffect, "GET", pathOf("tables", t.name, "indexes"), nil}, &found)
	return found.Indexes, err
}

// ScanIndex yields rows in the order of an index. They are not a snapshot.
func (t Table) ScanIndex(ctx context.Context, name string, options IndexScanOptions) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		query, err := options.query()
		if err != nil {
			yield(Row{}, fmt.Errorf("%w: %w", ErrInvalid, err))
			return
		}
		t.readPages(ctx, pathOf("tables", t.name, "indexes", name, "rows"), query, "cursor", options.Limit, yield)
	}
}

func (o IndexScanOptions) query() (url.Values, error) {
	query := url.Values{}
	values := map[string][]any{"equal": o.Equal}
	for name, bound := range map[string]any{"from": o.Start, "to": o.End} {
		if bound != nil {
			values[name] = []any{bound}
		}
	}
	for name, list := range values {
		for _, value := range list {
			text, err := json.Marshal(value)
			if err != nil {
				return nil, err
			}
			query.Add(name, string(text))
		}
	}
	if o.Prefix != "" {
		query.Set("prefix", o.Prefix)
	}
	if o.Reverse {
		query.Set("reverse", "true")
	}
	return query, nil
}
