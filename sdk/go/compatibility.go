package synod

import (
	"maps"
	"strings"
)

// forOlderNode returns the body for a node of 0.3.0, if that has refused a field that this package
// adds by itself. It is chosen for each attempt, because a cluster may be in the middle of an upgrade.
func (r request) forOlderNode(refusal error) []byte {
	if !hasCode(refusal, "invalid") {
		return nil
	}
	r.body = maps.Clone(r.body)
	switch message := refusal.Error(); {
	case strings.Contains(message, "unknown field `retry_id`") && r.body["retry_id"] != nil:
		r.body["request_id"] = r.body["retry_id"]
		delete(r.body, "retry_id")
	case strings.Contains(message, "unknown field `due_ms`"):
		for _, name := range []string{"known", "tasks"} {
			if attempts, ok := r.body[name].([]fields); ok {
				older := make([]fields, len(attempts))
				for i, attempt := range attempts {
					older[i] = maps.Clone(attempt)
					delete(older[i], "due_ms")
				}
				r.body[name] = older
			}
		}
	default:
		return nil
	}
	content, err := r.content()
	if err != nil {
		return nil // The caller reports the refusal.
	}
	return content
}
