package keys

import (
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// A node that could not decide about one key has settled the others.
func TestBulkResolveCountsAPartlyFailedBatch(t *testing.T) {
	t.Parallel()
	done := &bulkResolveResult{}
	r := &apicall.Response{Body: []byte(`{"results":[{"status":200,"body":{}},{"status":503,"body":{"code":"idempotency_unavailable","status":503}}]}`)}
	err := done.addBatchResponse(r, []keyWithVerdict{{verdict: &idem.SettleRequest{}}, {verdict: &idem.SettleRequest{}}})
	if cli.ExitCodeForError(err) != cli.ExitUnavailable || done.Resolved != 1 || done.decidedCount() != 1 {
		t.Errorf("a batch with one success and one 503: error %v, result %+v; want unavailable, and one key resolved",
			err, done)
	}
}
