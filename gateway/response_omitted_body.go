package gateway

import (
	"fmt"
	"slices"

	"github.com/onced/onced/idem"
)

// Omitted says what a duplicate gets if the response was recorded without its body.
type Omitted int

// The values of Rule.OnOmitted.
const (
	ReplayOmitted Omitted = iota // the status and headers, with an empty body
	RefuseOmitted                // 409 idempotency_duplicate, with the verdict
)

var omittedNames = []string{ReplayOmitted: "replay", RefuseOmitted: "refuse"}

// String returns the name of o as it is written in the configuration.
func (o Omitted) String() string { return omittedNames[o] }

// UnmarshalText parses replay or refuse.
func (o *Omitted) UnmarshalText(b []byte) error {
	i := slices.Index(omittedNames, string(b))
	if i < 0 {
		return fmt.Errorf("%q: use replay or refuse", b)
	}
	*o = Omitted(i)
	return nil
}

// refuseReplayWithoutBody returns the error that a duplicate gets in place of a response without its
// body, or nil. gRPC has no valid form for such a response.
func (run *guardedRequestRun) refuseReplayWithoutBody(rec *idem.Record, resp *replayableResponse) *idem.Error {
	if !resp.omitted || !statusAllowsBody(resp.status) ||
		run.rule.OnOmitted != RefuseOmitted && rpcProtocolOf(run.in.r.Header) == noRPC {
		return nil
	}
	why := "was too large to store"
	if run.rule.StatusOnly {
		why = "is not stored"
	}
	return &idem.Error{
		Code: idem.CodeDuplicate, Key: rec.Key, Record: rec, Verdict: rec.Status,
		Detail: fmt.Sprintf(
			"the request was already processed (%s, status %d), but its response %s; it was not run again",
			rec.Status, resp.status, why),
	}
}

// warnBodyNotRecorded reports a response that is recorded without its body because of its size.
func (run *guardedRequestRun) warnBodyNotRecorded() {
	run.omitted = true
	run.g.warnOnce(run.rule, "a response is too large to record, so duplicates do not get its body",
		"bytes", run.recorder.size, "limit", run.rule.maxRecordedBody(run.policy.maxResponseBytes),
		"on-omitted", run.rule.OnOmitted.String(),
		"next", `raise the namespace's maxResponseBytes or the route's max-body; `+
			`with on-omitted = "refuse", duplicates get an error and not an empty body`)
}
