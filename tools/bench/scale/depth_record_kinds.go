package scale

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// recordKind says who writes the records of a model.
type recordKind struct {
	rowPrefix string
	rewrite   func(reserve, commit *fsm.Command) // gets the commands of client.Do
}

var (
	clientRecords  = recordKind{"", func(_, _ *fsm.Command) {}}
	gatewayRecords = recordKind{"gateway, ", rewriteAsGateway}
)

// measureEachKind adds the figures of both kinds. No figure is a time, so the models run at once.
func (r *runner) measureEachKind(measure func(recordKind) (figures, error)) error {
	var tables [2]figures
	var errs [2]error
	var models sync.WaitGroup
	for i, kind := range []recordKind{clientRecords, gatewayRecords} {
		models.Go(func() { tables[i], errs[i] = measure(kind) })
	}
	models.Wait()
	r.table = slices.Concat(r.table, tables[0], tables[1])
	return errors.Join(errs[:]...)
}

// rewriteAsGateway makes the commands of a gateway with a caller rule, for a request with a trace.
func rewriteAsGateway(reserve, commit *fsm.Command) {
	reserve.Key = idem.StoredKey(reserve.Key, "customer")
	reserve.Operation = "POST /v1/payments"
	reserve.CredentialDigest = digestOf([]byte(reserve.Key))
	trace := sha256.Sum256([]byte(reserve.AttemptId))
	reserve.Traceparent = fmt.Sprintf("00-%x-%x-01", trace[:16], trace[16:24])

	commit.Key = reserve.Key
	commit.Response = fmt.Appendf(nil, `{"status":201,"headers":[["Content-Type","application/json"]],"body":%q}`, commit.Response)
	commit.OutcomeDigest = digestOf(commit.Response)
}
