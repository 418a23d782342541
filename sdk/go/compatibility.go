package synod

import (
	"errors"
	"maps"
	"strings"
)

// forOlderNode returns the body for an older node, if that has refused a field that this package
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
		r.removeFromAttempts("due_ms", "retry")
	case strings.Contains(message, "unknown field `retry`"):
		r.removeFromAttempts("retry")
	default:
		return nil
	}
	content, err := r.content()
	if err != nil {
		return nil // The caller reports the refusal.
	}
	return content
}

func (r request) removeFromAttempts(unknown ...string) {
	for _, name := range []string{"known", "tasks"} {
		if attempts, ok := r.body[name].([]fields); ok {
			older := make([]fields, len(attempts))
			for i, attempt := range attempts {
				older[i] = maps.Clone(attempt)
				for _, field := range unknown {
					delete(older[i], field)
				}
			}
			r.body[name] = older
		}
	}
}

// cannotKeepTTL reports whether a cluster has refused [Txn.PutKeepTTL], because its upgrade to 0.5.0
// is not finished.
func cannotKeepTTL(err error) bool {
	return errors.Is(err, ErrInvalid) && !errors.Is(err, ErrOutcomeUnknown) && strings.Contains(err.Error(), "keep_ttl")
}
