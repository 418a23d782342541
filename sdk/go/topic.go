package synod

import (
	"context"
	"time"
)

// Topic has the records of [Txn.Publish] and of Kafka's producers.
type Topic struct {
	client *Client
	path   string
}

// TopicOptions are the settings of a new topic. Zero values select the cluster's defaults.
type TopicOptions struct {
	Partitions int
	Replicas   int
	Configs    map[string]string // Kafka's settings, such as "retention.ms".
}

// Offsets has the offset of the next record to read, by partition.
type Offsets map[int]int64

// ReadOptions configure [Topic.Read]. A partition is read from its entry in Offsets, or else from the
// Group's offset, or else from its start, or with FromLatest from its end.
type ReadOptions struct {
	Offsets    Offsets
	Group      string
	FromLatest bool
	Limit      int           // The default is 100 records.
	Wait       time.Duration // The longest wait for the first record.
}

// Record is a committed record. A nil Value is a tombstone.
type Record struct {
	Key, Value Value
	Headers    map[string]Value
	Partition  int
	Offset     int64
	UnixMilli  int64 `json:"timestamp_ms"`
}

// RecordPage has records, and the offsets for the next read.
type RecordPage struct {
	Records []Record
	Offsets Offsets
}

// Topic returns a handle, without a request.
func (c *Client) Topic(name string) Topic { return Topic{c, pathOf("topics", name)} }

// Create creates the topic. One that exists keeps its records and settings.
func (t Topic) Create(ctx context.Context, options TopicOptions) error {
	body := fields{"configs": options.Configs}
	setNonZero(body, "partitions", options.Partitions)
	setNonZero(body, "replicas", options.Replicas)
	err := t.client.call(ctx, request{idempotent, "PUT", t.path, body}, nil)
	if hasCode(err, "topic_exists") {
		return nil
	}
	return err
}

// Drop deletes the topic with all its records.
func (t Topic) Drop(ctx context.Context) error {
	return t.client.call(ctx, request{notIdempotent, "DELETE", t.path, nil}, nil)
}

// Read returns the next records, in order within each partition. It does not move a group's offsets.
// If retention has passed them, it logs a warning and goes on with the oldest record.
func (t Topic) Read(ctx context.Context, options ReadOptions) (RecordPage, error) {
	body := fields{"offsets": options.Offsets}
	setNonZero(body, "group", options.Group)
	setNonZero(body, "limit", options.Limit)
	if options.FromLatest {
		body["from"] = "latest"
	}
	for deadline := time.Now().Add(options.Wait); ; {
		var page struct {
			RecordPage
			Skipped Offsets
		}
		body["wait"] = max(0, min(pollTime, time.Until(deadline))).Seconds()
		err := t.client.call(ctx, request{noEffect, "POST", t.path + "/consume", body}, &page)
		if len(page.Skipped) > 0 {
			t.client.config.Logger.Warn("retention has deleted offsets that the group had not read",
				"group", options.Group, "skipped", page.Skipped)
		}
		if err != nil || len(page.Records) > 0 || !time.Now().Before(deadline) {
			return page.RecordPage, err
		}
		body["offsets"] = page.Offsets
	}
}

// CommitOffsets stores where a group continues.
func (t Topic) CommitOffsets(ctx context.Context, group string, offsets Offsets) error {
	r := request{idempotent, "PUT", t.path + pathOf("groups", group), fields{"offsets": offsets}}
	return t.client.call(ctx, r, nil)
}

// Offsets returns what a group has committed.
func (t Topic) Offsets(ctx context.Context, group string) (Offsets, error) {
	var committed struct{ Offsets Offsets }
	err := t.client.call(ctx, request{noEffect, "GET", t.path + pathOf("groups", group), nil}, &committed)
	return committed.Offsets, err
}
