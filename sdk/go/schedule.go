package synod

import "context"

// Schedule creates a task at the times of a cron pattern, while a worker runs.
type Schedule struct {
	ID, Cron      string
	TimeZone      string `json:"time_zone"`
	NextUnixMilli uint64 `json:"next_ms"`
	Payload       Value
}

// TimeZone is a schedule's IANA time zone, such as "Europe/Berlin". The default is UTC.
func TimeZone(name string) TaskOption { return func(f fields) { f["time_zone"] = name } }

// SkipOverlapping makes a schedule skip a run while the task of the previous one has not ended.
func SkipOverlapping() TaskOption { return func(f fields) { f["skip_overlapping"] = true } }

// SetSchedule creates or replaces a schedule. With the same pattern and zone, it keeps its next run.
// The options are [TimeZone], [SkipOverlapping], [Priority], [Attempts], [Backoff] and [TimeLimit].
func (q Queue) SetSchedule(ctx context.Context, id, cron string, payload any, options ...TaskOption) error {
	body := withOptions(fields{"cron": cron, "payload": encode(payload)}, options)
	return q.client.call(ctx, request{idempotent, "PUT", pathOf("schedules", q.name, id), body}, nil)
}

// Schedules lists the queue's schedules.
func (q Queue) Schedules(ctx context.Context) ([]Schedule, error) {
	var listed struct{ Schedules []Schedule }
	err := q.client.call(ctx, request{noEffect, "GET", pathOf("schedules", q.name), nil}, &listed)
	return listed.Schedules, err
}

// RemoveSchedule removes a schedule, or returns [ErrNotFound].
func (q Queue) RemoveSchedule(ctx context.Context, id string) error {
	return q.client.call(ctx, request{notIdempotent, "DELETE", pathOf("schedules", q.name, id), nil}, nil)
}
