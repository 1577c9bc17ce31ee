package httpapi

import (
	"cmp"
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

// accessControl decides who may call. Without credentials every caller is an admin.
type accessControl struct {
	credentials      func() *fsm.Credentials      // nil: there are none
	openWithoutAdmin bool                         // as in Options
	peer             func(r *http.Request) string // as in Options
	refusals         *prometheus.CounterVec       // by reason
	refusalLoggedAt  atomic.Int64                 // when a refusal was last logged, in nanoseconds since 1970
}

// anonymousAdmin is the credential of every caller when the cluster has no credentials.
var anonymousAdmin = newClusterAdminCredential("")

func newClusterAdminCredential(name string) *fsm.Credential {
	return &fsm.Credential{
		Credential: &fsmpb.Credential{Name: name, Role: fsm.RoleAdmin, Namespaces: []string{fsm.AllNamespaces}},
	}
}

// The reasons for refusing a call, as labels of the metric.
const (
	refusedMissing   = "missing"   // neither a token nor a certificate
	refusedUnknown   = "unknown"   // not a credential of this cluster, or no longer one
	refusedEnded     = "ended"     // rotated, and its overlap has passed
	refusedForbidden = "forbidden" // has no access to this namespace, or too low a role
)

// refusalLogInterval is how often refusals are logged at most: unknown callers must not be
// able to fill a disk.
const refusalLogInterval = 10 * time.Second

func newAccessControl(o Options, reg *prometheus.Registry) *accessControl {
	a := &accessControl{
		credentials: o.Credentials, openWithoutAdmin: o.OpenWithoutAdmin, peer: o.Peer,
		refusals: registerCollector(reg, prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "onced_access_refused_total",
			Help: "Requests that failed authentication or authorization, by reason: missing, unknown, ended or forbidden.",
		}, []string{"reason"})),
	}
	for _, reason := range []string{refusedMissing, refusedUnknown, refusedEnded, refusedForbidden} {
		a.refusals.WithLabelValues(reason) // so that each series starts at 0
	}
	return a
}

// admitsEverybody reports whether calls need no credential.
func (a *accessControl) admitsEverybody() bool {
	return a.credentials == nil || a.openWithoutAdmin && !a.credentials().HasAdmin()
}

// authorizeEndpoint checks whether the caller may use the endpoint m. It runs after routing and
// before anything is looked up, so a refusal does not reveal whether the requested thing exists.
func (c *call) authorizeEndpoint(m *routeMethod) *idem.Error {
	if m.role == 0 {
		return nil
	}
	where := c.namespace
	if m.needsAllNamespaces {
		where = fsm.AllNamespaces
	}
	return c.requireRole(m.role, where)
}

// requireRole returns nil if the caller has role in namespace, or an error that says why not.
// With "" the role in any namespace is enough.
func (c *call) requireRole(role fsm.Role, namespace string) *idem.Error {
	if c.credential == nil {
		if err := c.authenticate(); err != nil {
			return err
		}
	}
	if c.credential.Role < role || namespace != "" && !c.credential.Covers(namespace) {
		return c.denyAccess(refusedForbidden, idem.CodeForbidden)
	}
	return nil
}

// authenticate finds the caller's credential: by its token, or else by its certificate.
func (c *call) authenticate() *idem.Error {
	a := c.srv.access
	if a.admitsEverybody() {
		c.credential = anonymousAdmin
		return nil
	}

	lines := c.r.Header["Authorization"]
	if len(lines) == 0 {
		peer := ""
		if a.peer != nil {
			peer = a.peer(c.r)
		}
		if peer == "" && a.credentials().HasAdmin() { // no entry that this node lacks could admit the caller
			return c.countAndLogRefusal(refusedMissing, idem.CodeUnauthorized)
		}
		if c.credential = credentialOfCertificateName(a.credentials(), peer); c.credential == nil {
			return c.denyAccess(refusedMissing, idem.CodeUnauthorized)
		}
		return nil
	}

	scheme, token, _ := strings.Cut(lines[0], " ")
	if len(lines) > 1 || !strings.EqualFold(scheme, "Bearer") {
		return c.denyAccess(refusedUnknown, idem.CodeUnauthorized)
	}
	credential, ends := a.credentials().BySecret(sha256.Sum256([]byte(token)))
	if credential == nil {
		return c.denyAccess(refusedUnknown, idem.CodeUnauthorized)
	}

	if ends != 0 {
		var now fsm.Time
		if _, _, err := c.readStateMachine(fsm.ReadOptions{}, func(_ *fsm.Machine, at fsm.Moment) { now = at.Time }); err != nil {
			return err
		}
		if now >= ends {
			return c.denyAccess(refusedEnded, idem.CodeUnauthorized)
		}
	}

	c.credential = credential
	return nil
}

// credentialOfCertificateName returns the credential that a verified certificate of this cluster
// stands for, or nil. peer is the holder's name in the certificate, such as "node/n1"
// or "client/gateway-eu". A node's certificate counts as an admin, because its holder
// can write to the log anyway. A client's certificate counts as the credential of the
// same name.
func credentialOfCertificateName(all *fsm.Credentials, peer string) *fsm.Credential {
	kind, name, _ := strings.Cut(peer, "/")
	switch {
	case name == "":
		return nil
	case kind == "node" && !all.HasAdmin(): // at feature level 1 the log accepts no credential name
		return anonymousAdmin
	case kind == "node":
		return newClusterAdminCredential(peer)
	case kind == "client":
		return all.ByName(name)
	}
	return nil
}

// denyAccess refuses a credential. A node that may not know all credentials yet responds instead that the
// caller should try again.
func (c *call) denyAccess(reason string, code idem.Code) *idem.Error {
	if !c.srv.hasCaughtUpOnCredentials() {
		return &idem.Error{
			Code:       idem.CodeUnavailable,
			Applied:    idem.AppliedNo,
			RetryAfter: time.Second,
			Detail: cmp.Or(c.srv.whyNotJoinedYet(), "this node knows no such credential for this call, but has no leader or "+
				"is behind it, so the credential may be new: check the API token, and try again"),
		}
	}
	return c.countAndLogRefusal(reason, code)
}

// countAndLogRefusal returns a refusal. The response and the metric leave out what the path names.
func (c *call) countAndLogRefusal(reason string, code idem.Code) *idem.Error {
	a := c.srv.access
	a.refusals.WithLabelValues(reason).Inc()
	now, last := c.srv.now().UnixNano(), a.refusalLoggedAt.Load()
	if now-last >= int64(refusalLogInterval) && a.refusalLoggedAt.CompareAndSwap(last, now) {
		name := ""
		if c.credential != nil {
			name = c.credential.Name
		}
		c.srv.log.Warn(
			"requests failed authentication or authorization (logged at most every 10 s); see onced_access_refused_total",
			"reason", reason, "credential", name, "operation", c.operation,
			"remote", c.r.RemoteAddr, "correlation_id", c.correlationID)
	}

	if code == idem.CodeUnauthorized {
		c.w.Header()["Www-Authenticate"] = bearerChallenge
	}
	return &idem.Error{Code: code}
}

var bearerChallenge = []string{"Bearer"}

// hasCaughtUpOnCredentials reports whether this node has applied all credentials that the
// leader had when this node first heard from it. After a start the state may lack
// entries that are still only in the log.
func (s *Server) hasCaughtUpOnCredentials() bool {
	return s.access.credentials().HasAdmin() && !slices.ContainsFunc(s.node.Ready(), func(check idem.Check) bool {
		return !check.OK && (check.Name == "joined" || check.Name == "leader" || check.Name == "caughtUp")
	})
}

// roleRequiredFor returns the role that an operation requires, alone or in a batch.
func roleRequiredFor(op string) fsm.Role {
	switch op {
	case "resolve":
		return fsm.RoleOperator
	case "redact":
		return fsm.RoleAdmin
	}
	return fsm.RoleWrite
}

// callerCredentialName returns the name of the caller's credential for the audit trail.
func (c *call) callerCredentialName() string { return c.credential.Name }

// maySeeStoredResponses reports whether the caller may see stored responses, which can contain sessions
// and API keys. Whoever may reserve gets them as replays anyway.
func (c *call) maySeeStoredResponses() bool {
	return c.credential != nil && c.credential.Role >= fsm.RoleWrite
}

// maySeeSecretsForStatus reports whether the caller may see the attemptId and the token of a
// record with that status. An admin always may. An operator may for uncertain records,
// because the token is needed to resolve them.
func (c *call) maySeeSecretsForStatus(status string) bool {
	return c.credential.Role >= fsm.RoleAdmin || c.credential.Role >= fsm.RoleOperator && status == statusUncertain
}

// maySeeRecordSecrets is maySeeSecretsForStatus for one record. An operator still sees them after
// not_applied, because it needs the token to unbind the key.
func (c *call) maySeeRecordSecrets(v *callerRecordView) bool {
	if v.rec.NotApplied && !v.rec.Unbound {
		return c.maySeeSecretsForStatus(statusUncertain)
	}
	return c.maySeeSecretsForStatus(v.status)
}

// authorizeMonitoring returns nil if the caller may see the state of the whole node: it calls over
// loopback without a proxy in between, or it may read all namespaces.
func (c *call) authorizeMonitoring() *idem.Error {
	from, err := netip.ParseAddrPort(c.r.RemoteAddr)
	if err == nil && from.Addr().Unmap().IsLoopback() && c.r.Header["X-Forwarded-For"] == nil && c.r.Header["Forwarded"] == nil {
		return nil
	}
	return c.requireRole(fsm.RoleRead, fsm.AllNamespaces)
}

// serveWhoami responds with who the caller is and what it may do.
func (c *call) serveWhoami() *reply {
	return &reply{status: http.StatusOK, outcome: "ok", body: &idem.Identity{
		Credentials: !c.srv.access.admitsEverybody(),
		Name:        c.credential.Name, Role: fsm.RoleName(c.credential.Role), Namespaces: c.credential.Namespaces,
	}}
}
