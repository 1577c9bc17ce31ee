package target

import "time"

// SetLimit sets how long a call of a target may make no progress.
func SetLimit(t Target, limit time.Duration) {
	switch t := t.(type) {
	case *directory:
		t.guard.Limit = limit
	case *bucket:
		t.transport.limit = limit
	}
}
