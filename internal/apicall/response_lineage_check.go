package apicall

import (
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"

	"github.com/onced/onced/idem"
)

// lineageChecker holds the lineage of the one cluster whose responses count. In any other, such as an empty
// one under the old name, a settled key is new and would run again.
type lineageChecker struct{ known atomic.Pointer[string] }

// WrongCluster is the error for a response from a node of another cluster.
type WrongCluster struct {
	Endpoint  string
	Want, Got string // lineages
	refused   bool   // the node has checked the lineage itself, and did nothing
}

func (e *WrongCluster) Error() string {
	return fmt.Sprintf("%s belongs to another cluster (%s): its lineage is %s, not %s; "+
		"check the endpoints, or see: onced explain %[2]s",
		e.Endpoint, idem.CodeWrongCluster, e.Got, e.Want)
}

// Is makes the error match the code wrong_cluster.
func (e *WrongCluster) Is(target error) bool {
	return (&idem.Error{Code: idem.CodeWrongCluster}).Is(target)
}

func asWrongCluster(err error) *WrongCluster {
	e, _ := errors.AsType[*WrongCluster](err)
	return e
}

// warnOfWrongCluster tells the operator, even if another endpoint decides the call.
func (c *Caller) warnOfWrongCluster(e *WrongCluster) {
	if c.warned.First(e.Endpoint, e.Got) {
		c.Log.Warn("an endpoint belongs to another cluster, and its responses are discarded",
			"endpoint", e.Endpoint, "lineage", e.Got, "want", e.Want)
	}
}

// ExpectLineage sets the lineage of the cluster, unless one is known already. With "",
// the first that a response names is kept. idem.AnyLineage turns the check off.
func (c *ObservedCluster) ExpectLineage(text string) {
	if text != "" {
		c.lineage.known.CompareAndSwap(nil, &text)
	}
}

// setRequestHeader adds the lineage to the header of a request.
func (l *lineageChecker) setRequestHeader(h http.Header) {
	if want := l.known.Load(); want != nil && *want != idem.AnyLineage {
		h[idem.LineageHeader] = []string{*want}
	}
}

// checkResponse refuses the response of another cluster. One without a lineage counts: it comes
// from a proxy, or from a node without data.
func (l *lineageChecker) checkResponse(base string, res *http.Response) error {
	got := res.Header.Get(idem.LineageHeader)
	if got == "" {
		return nil
	}
	if l.known.Load() == nil {
		l.known.CompareAndSwap(nil, new(got))
	}
	if want := *l.known.Load(); want != got && want != idem.AnyLineage {
		return &WrongCluster{base, want, got, res.StatusCode == http.StatusMisdirectedRequest}
	}
	return nil
}
