package execchild

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/oncedtest"
)

// renewalRefusal is what a node says to renewals. The zero value lets the cluster decide.
type renewalRefusal struct {
	status int
	code   idem.Code
	record string
}

// renewalRefusingNode stands before a cluster, and refuses its renewals.
type renewalRefusingNode struct {
	*oncedtest.Cluster
	refusal atomic.Value
}

func (n *renewalRefusingNode) RoundTrip(r *http.Request) (*http.Response, error) {
	refused, _ := n.refusal.Load().(renewalRefusal)
	if refused.status == 0 || path.Base(r.URL.Path) != "extend" {
		return n.Cluster.RoundTrip(r)
	}
	w := httptest.NewRecorder()
	w.WriteHeader(refused.status)
	fmt.Fprintf(w, `{"status":%d,"code":%q,"record":{%s}}`, refused.status, refused.code, refused.record)
	return w.Result(), nil
}

type renewalScenarioPhase struct {
	renewalRefusal
	lasts time.Duration
}

// stopReasonAfterRenewals plays the phases for the second attempt at a key, with a lease of 30 s.
func stopReasonAfterRenewals(t *testing.T, redriveFor time.Duration, phases []renewalScenarioPhase) (reason idem.Code) {
	node := &renewalRefusingNode{Cluster: oncedtest.New(t)}
	child := &Child{Client: node.Client(client.WithTransport(node)), Lease: 30 * time.Second}
	call := client.Call{Key: "payouts-0001", Lease: child.Lease, RedriveFor: redriveFor}
	_, _ = client.Do(t.Context(), child.Client, call, func(context.Context, client.Attempt) (int, error) {
		return 0, client.NotStarted(errors.ErrUnsupported)
	})

	running, end := context.WithCancel(t.Context())
	go func() {
		defer end()
		for _, p := range phases {
			node.refusal.Store(p.renewalRefusal)
			time.Sleep(p.lasts)
		}
	}()
	_, err := client.Do(running, child.Client, call, func(leased context.Context, a client.Attempt) (int, error) {
		<-leased.Done()
		if refused, ok := errors.AsType[*idem.Error](child.renewUntilReasonToStop(running, a, context.Cause(leased))); ok {
			reason = refused.Code
		}
		<-running.Done()
		return 0, nil
	})
	if err != nil {
		t.Fatal("the job did not run:", err)
	}
	return reason
}

func TestOnlySomeRefusalsOfARenewalStopTheCommand(t *testing.T) {
	long := func(status int, code idem.Code, record string) renewalScenarioPhase {
		return renewalScenarioPhase{renewalRefusal{status, code, record}, 2 * time.Minute}
	}
	var (
		healthy  = long(0, "", "")
		outage   = long(503, idem.CodeUnavailable, "")
		missing  = long(404, idem.CodeNotFound, "")
		revoked  = long(401, idem.CodeUnauthorized, "")
		takeover = long(409, idem.CodeStaleToken, `"attempt":3,"status":"pending"`)
	)
	for name, c := range map[string]struct {
		phases                []renewalScenarioPhase
		exclusive, redrivable bool // whether the last phase stops such a job
	}{
		"an outage":                  {[]renewalScenarioPhase{outage}, false, false},
		"an internal error":          {[]renewalScenarioPhase{long(500, idem.CodeInternal, "")}, false, false},
		"a missing record":           {[]renewalScenarioPhase{missing}, false, false},
		"a restore":                  {[]renewalScenarioPhase{outage, missing}, false, false},
		"a missing namespace":        {[]renewalScenarioPhase{long(404, idem.CodeNamespaceNotFound, "")}, false, false},
		"a restored earlier attempt": {[]renewalScenarioPhase{long(409, idem.CodeStaleToken, `"attempt":1,"status":"released"`)}, false, false},
		"the same, still pending":    {[]renewalScenarioPhase{long(409, idem.CodeStaleToken, `"attempt":1,"status":"pending","leaseExpiresAt":"1999-01-01T00:00:00.000000Z"`)}, false, false},
		"a token replaced in time":   {[]renewalScenarioPhase{outage, healthy, {revoked.renewalRefusal, 15 * time.Second}, healthy}, false, false},

		"a refused token":           {[]renewalScenarioPhase{revoked}, false, true},
		"the same after an outage":  {[]renewalScenarioPhase{outage, healthy, revoked}, false, true},
		"a token without the right": {[]renewalScenarioPhase{long(403, idem.CodeForbidden, "")}, false, true},
		"a held namespace":          {[]renewalScenarioPhase{outage, long(409, idem.CodeHeld, "")}, false, true},

		"a takeover":                 {[]renewalScenarioPhase{takeover}, true, true},
		"a takeover after an outage": {[]renewalScenarioPhase{outage, takeover}, true, true},
		"a takeover after a restore": {[]renewalScenarioPhase{missing, long(409, idem.CodeStaleToken, `"attempt":1,"status":"pending","leaseExpiresAt":"2099-01-01T00:00:00.000000Z"`)}, true, true},
		"the verdict not_applied":    {[]renewalScenarioPhase{long(409, idem.CodeStaleToken, `"attempt":2,"status":"released"`)}, true, true},
		"another verdict":            {[]renewalScenarioPhase{outage, long(409, idem.CodeAlreadySettled, "")}, true, true},
		"the end of the window":      {[]renewalScenarioPhase{long(409, idem.CodeUncertain, "")}, true, true},
	} {
		for redriveFor, stops := range map[time.Duration]bool{0: c.exclusive, time.Hour: c.redrivable} {
			synctest.Test(t, func(t *testing.T) {
				var want idem.Code
				if stops {
					want = c.phases[len(c.phases)-1].code
				}
				if got := stopReasonAfterRenewals(t, redriveFor, c.phases); got != want {
					t.Errorf("%s, --redrive-for %s: stopped for %q, want %q", name, redriveFor, got, want)
				}
			})
		}
	}
}
