package httpapi

import (
	"crypto/sha256"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// access decides who may call. Without credentials every caller is an admin.
type access struct {
	credentials func() *fsm.Credentials      // nil: there are none
	peer        func(r *http.Request) string // as in Options
	refusals    *prometheus.CounterVec       // by reason
	told        atomic.Int64                 // when a refusal was last logged, in nanoseconds since 1970
}

// everybody is the credential of every caller when the cluster has no credentials.
var everybody = wholeAdmin("")

func wholeAdmin(name string) *fsm.Credential {
	return &fsm.Credential{Credential: &fsmpb.Credential{Name: name, Role: fsm.RoleAdmin, Namespaces: []string{fsm.AllNamespaces}}}
}

// The reasons for refusing a call, as labels of the metric.
const (
	refusedMissing   = "missing"   // neither a token nor a certificate
	refusedUnknown   = "unknown"   // not a credential of this cluster, or no longer one
	refusedEnded     = "ended"     // rotated, and its overlap has passed
	refusedForbidden = "forbidden" // has no access to this namespace, or too low a role
)

// refusalsEvery is how often refusals are logged at most: unknown callers must not be
// able to fill a disk.
const refusalsEvery = 10 * time.Second

func newAccess(o Options, reg *prometheus.Registry) *access {
	a := &access{
		credentials: o.Credentials, peer: o.Peer,
		refusals: register(reg, prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "onced_access_refused_total",
			Help: "Requests that failed authentication or authorization, by reason: missing, unknown, ended or forbidden.",
		}, []string{"reason"})),
	}
	for _, reason := range []string{refusedMissing, refusedUnknown, refusedEnded, refusedForbidden} {
		a.refusals.WithLabelValues(reason) // so that each series starts at 0
	}
	return a
}

// admit checks whether the caller may use m. It runs after routing and before anything
// is looked up, so a refusal does not reveal whether the requested thing exists.
func (c *call) admit(m *method) *idem.Error {
	if m.role == 0 {
		return nil
	}
	where := c.namespace
	if m.whole {
		where = fsm.AllNamespaces
	}
	return c.need(m.role, where)
}

// need returns nil if the caller has role in namespace, or an error that says why not.
// With "" the role in any namespace is enough.
func (c *call) need(role fsm.Role, namespace string) *idem.Error {
	if c.by == nil {
		if err := c.identify(); err != nil {
			return err
		}
	}
	if c.by.Role < role || namespace != "" && !c.by.Covers(namespace) {
		return c.denied(refusedForbidden, idem.CodeForbidden)
	}
	return nil
}

// identify finds the caller's credential: by its token, or else by its certificate.
func (c *call) identify() *idem.Error {
	a := c.srv.access
	if a.credentials == nil {
		c.by = everybody
		return nil
	}
	lines := c.r.Header["Authorization"]
	if len(lines) == 0 {
		if a.peer != nil {
			c.by = credentialOfPeer(a.credentials(), a.peer(c.r))
		}
		if c.by == nil {
			return c.denied(refusedMissing, idem.CodeUnauthorized)
		}
		return nil
	}
	scheme, token, _ := strings.Cut(lines[0], " ")
	if len(lines) > 1 || !strings.EqualFold(scheme, "Bearer") {
		return c.denied(refusedUnknown, idem.CodeUnauthorized)
	}
	by, ends := a.credentials().BySecret(sha256.Sum256([]byte(token)))
	if by == nil {
		return c.denied(refusedUnknown, idem.CodeUnauthorized)
	}
	if ends != 0 {
		var now fsm.Time
		if _, _, err := c.read(fsm.ReadOptions{}, func(_ *fsm.Machine, at fsm.Moment) { now = at.Time }); err != nil {
			return err
		}
		if now >= ends {
			return c.denied(refusedEnded, idem.CodeUnauthorized)
		}
	}
	c.by = by
	return nil
}

// credentialOfPeer returns the credential that a verified certificate of this cluster
// stands for, or nil. peer is the holder's name in the certificate, such as "node/n1"
// or "client/gateway-eu". A node's certificate counts as an admin, because its holder
// can write to the log anyway. A client's certificate counts as the credential of the
// same name.
func credentialOfPeer(all *fsm.Credentials, peer string) *fsm.Credential {
	kind, name, _ := strings.Cut(peer, "/")
	switch {
	case name == "":
		return nil
	case kind == "node" && !all.HasAdmin(): // at feature level 1 the log accepts no credential name
		return everybody
	case kind == "node":
		return wholeAdmin(peer)
	case kind == "client":
		return all.ByName(name)
	}
	return nil
}

// denied counts a refusal and returns it. The answer and the metric leave out what the
// path names. A node that may not know all credentials yet refuses nobody: it answers
// that the caller should try again.
func (c *call) denied(reason string, code idem.Code) *idem.Error {
	a := c.srv.access
	if !c.srv.knowsCredentials() {
		return &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo, RetryAfter: time.Second, Detail: c.srv.whyNotJoined()}
	}
	a.refusals.WithLabelValues(reason).Inc()
	now, last := c.srv.now().UnixNano(), a.told.Load()
	if now-last >= int64(refusalsEvery) && a.told.CompareAndSwap(last, now) {
		name := ""
		if c.by != nil {
			name = c.by.Name
		}
		c.srv.log.Warn("requests failed authentication or authorization (logged at most every 10 s); see onced_access_refused_total",
			"reason", reason, "credential", name, "operation", c.operation, "remote", c.r.RemoteAddr, "correlation_id", c.correlation)
	}
	if code == idem.CodeUnauthorized {
		c.w.Header()["Www-Authenticate"] = bearer
	}
	return &idem.Error{Code: code}
}

var bearer = []string{"Bearer"}

// knowsCredentials reports whether this node has applied all credentials that the
// leader had when this node first heard from it. After a start the state may lack
// entries that are still only in the log.
func (s *Server) knowsCredentials() bool {
	return s.access.credentials().HasAdmin() && !slices.ContainsFunc(s.node.Ready(), func(check idem.Check) bool {
		return !check.OK && (check.Name == "joined" || check.Name == "leader" || check.Name == "caughtUp")
	})
}

// roleOf returns the role that an operation requires, alone or in a batch.
func roleOf(op string) fsm.Role {
	switch op {
	case "resolve":
		return fsm.RoleOperator
	case "redact":
		return fsm.RoleAdmin
	}
	return fsm.RoleWrite
}

// credential is the caller's name for the audit trail.
func (c *call) credential() string { return c.by.Name }

// seesSecrets reports whether the caller may see the attemptId and the token of a
// record with that status. An admin always may. An operator may for uncertain records,
// because the token is needed to resolve them.
func (c *call) seesSecrets(status string) bool {
	return c.by.Role >= fsm.RoleAdmin || c.by.Role >= fsm.RoleOperator && status == statusUncertain
}

// seesSecretsOf is seesSecrets for one record. An operator still sees them after not_applied,
// because it needs the token to unbind the key.
func (c *call) seesSecretsOf(v *recordView) bool {
	if v.rec.NotApplied && !v.rec.Unbound {
		return c.seesSecrets(statusUncertain)
	}
	return c.seesSecrets(v.status)
}

// watches returns nil if the caller may see the state of the whole node: it calls over
// loopback without a proxy in between, or it may read all namespaces.
func (c *call) watches() *idem.Error {
	from, err := netip.ParseAddrPort(c.r.RemoteAddr)
	if err == nil && from.Addr().Unmap().IsLoopback() && c.r.Header["X-Forwarded-For"] == nil && c.r.Header["Forwarded"] == nil {
		return nil
	}
	return c.need(fsm.RoleRead, fsm.AllNamespaces)
}

// serveWhoami answers who the caller is and what it may do.
func (c *call) serveWhoami() *reply {
	return &reply{status: http.StatusOK, outcome: "ok", body: &idem.Identity{
		Credentials: c.srv.access.credentials != nil,
		Name:        c.by.Name, Role: fsm.RoleName(c.by.Role), Namespaces: c.by.Namespaces,
	}}
}
