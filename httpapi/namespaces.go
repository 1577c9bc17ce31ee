package httpapi

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// namespaceList is the response to GET /v1/namespaces: one page, in name order.
type namespaceList struct {
	Namespaces []idem.Namespace `json:"namespaces"`
	NextCursor string           `json:"nextCursor,omitempty"`
}

func (c *call) serveNamespaceList() *reply {
	o, err := c.parseReadConsistency()
	if err != nil {
		return c.errorReply(err)
	}
	limit, err := c.parseLimitParam(defaultPageLimit, maxPageLimit)
	if err != nil {
		return c.errorReply(err)
	}
	cursor, given := c.query["cursor"]
	if given && (cursor == "" || !isValidKeyPrefix(cursor)) {
		return c.errorReply(invalidRequestError("cursor must be the nextCursor of an earlier page"))
	}

	list := &namespaceList{Namespaces: []idem.Namespace{}}
	index, at, err := c.runListingOnStateView(o, func(v *fsm.View, _ fsm.Moment) {
		var page []*fsm.Namespace
		page, list.NextCursor = c.listVisibleNamespaces(v, cursor, limit)
		for _, ns := range page {
			list.Namespaces = append(list.Namespaces, *toAPINamespace(ns, v.Level()))
		}
	})
	if err != nil {
		return c.errorReply(err)
	}
	return &reply{status: http.StatusOK, outcome: "ok", body: list, index: index, at: at}
}

// listVisibleNamespaces returns a page of the namespaces that the caller may see.
func (c *call) listVisibleNamespaces(v *fsm.View, after string, limit int) (page []*fsm.Namespace, next string) {
	if c.credential.Covers(fsm.AllNamespaces) {
		return v.Namespaces(after, limit)
	}
	for _, name := range c.credential.Namespaces { // in order
		ns, missing := lookUpNamespace(v, name)
		switch {
		case missing != nil || name <= after:
			continue
		case len(page) == limit:
			return page, page[limit-1].Name
		}
		page = append(page, ns)
	}
	return page, ""
}

func (c *call) serveNamespace() *reply {
	o, err := c.parseReadConsistency()
	if err != nil {
		return c.errorReply(err)
	}
	var ns *fsm.Namespace
	var level uint32
	var missing *idem.Error
	index, at, err := c.readStateMachine(o, func(m *fsm.Machine, _ fsm.Moment) {
		ns, missing = lookUpNamespace(m, c.namespace)
		level = m.Level()
	})
	if err != nil {
		return c.errorReply(err)
	}
	if missing != nil {
		return c.errorReplyWithLogIndex(missing, index, at)
	}
	return &reply{status: http.StatusOK, outcome: "ok", body: toAPINamespace(ns, level), etag: ns.Version, index: index, at: at}
}

// putNamespace creates a namespace, or changes the given parts of its policy. Only an
// admin of all namespaces can create one: other credentials are limited to namespaces
// that already existed.
func (c *call) putNamespace() *reply {
	var p idem.Policy
	err := c.decodeBody(&p, false)
	if err != nil {
		return c.errorReply(err)
	}

	cmd := &fsm.Command{
		Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: c.namespace, Credential: c.callerCredentialName(),
		AttemptId: c.srv.newID(), CorrelationId: c.correlationID,
	}
	if len(c.r.Header["If-None-Match"]) > 0 {
		return c.errorReply(invalidRequestError(
			"If-None-Match header is not allowed: read the namespace first, and send If-Match if it exists"))
	}
	if cmd.ExpectedVersion, err = parseIfMatchVersion(c.r.Header); err != nil {
		return c.errorReply(err)
	}

	if cmd.Policy, err = parsePolicyPatch(&p); err != nil {
		return c.errorReply(err)
	}
	level, callerRule, err := c.readLevelAndCallerRule()
	if err == nil {
		err = checkCallerRuleAtLevel(cmd.Policy, callerRule, level)
	}
	if err != nil {
		return c.errorReply(err)
	}
	fsm.AddNewNamespaceDefaults(cmd.Policy, level) // first, because an expanded preset names a retention
	if p.Preset != nil {
		expandPolicyPreset(cmd.Policy, level)
	}

	return c.proposeNamespaceChange(cmd)
}

// readLevelAndCallerRule returns the feature level, and the caller rule of the call's namespace, if
// that exists. Below the highest level it asks the leader, because the level may just have risen.
func (c *call) readLevelAndCallerRule() (level uint32, callerRule string, err *idem.Error) {
	read := func(m *fsm.Machine, _ fsm.Moment) {
		level = m.Level()
		if ns, exists := m.Namespace(c.namespace); exists {
			callerRule = ns.Policy.Caller
		}
	}
	if _, _, err = c.readStateMachine(fsm.ReadOptions{}, read); err == nil && level < fsm.Level {
		_, _, err = c.readStateMachine(fsm.ReadOptions{Strong: true}, read)
	}
	return level, callerRule, err
}

// checkCallerRuleAtLevel refuses a change to or from a caller rule that nodes of different versions
// could write differently into the audit trail, which would halt them. It takes an unchanged rule out
// of the patch, so that a saved policy can still be sent.
func checkCallerRuleAtLevel(patch *fsmpb.PolicyPatch, present string, level uint32) *idem.Error {
	switch {
	case level >= fsm.EscapedCallerRuleLevel, patch.Caller == nil, fsm.IsASCII(present + *patch.Caller):
		return nil
	case *patch.Caller == present:
		patch.Caller = nil
		return nil
	}
	return &idem.Error{
		Code: idem.CodeUpgradeNeeded, Applied: idem.AppliedNo,
		Detail: fmt.Sprintf("caller: a change to or from a rule with characters outside ASCII needs feature level %d, "+
			"and the cluster is at %d: upgrade all nodes, and run onced upgrade finish", fsm.EscapedCallerRuleLevel, level),
	}
}

// expandPolicyPreset replaces the preset of a patch with its values. In the log a preset also removes
// the caller rule, which would let one customer get another's response, and lowers maxResponseBytes.
func expandPolicyPreset(patch *fsmpb.PolicyPatch, level uint32) {
	p, _ := fsm.Preset(patch.GetPreset()) // parsePolicyPatch has checked the name
	patch.Preset = nil
	patch.TtlUs = cmp.Or(patch.TtlUs, new(fsm.Micros(p.TTL)))
	patch.RetentionUs = cmp.Or(patch.RetentionUs, new(fsm.Micros(p.Retention)))
	patch.LeaseUs = cmp.Or(patch.LeaseUs, new(fsm.Micros(p.Lease)))
	patch.MaxLeaseUs = cmp.Or(patch.MaxLeaseUs, new(fsm.Micros(p.MaxLease)))
	patch.FingerprintWindowUs = cmp.Or(patch.FingerprintWindowUs, new(fsm.Micros(p.FingerprintWindow)))
	patch.RerunOnLeaseExpiry = cmp.Or(patch.RerunOnLeaseExpiry, &p.RerunOnLeaseExpiry)
	patch.RerunOnExpired = cmp.Or(patch.RerunOnExpired, &p.RerunOnExpired)
	patch.RejectDuplicates = cmp.Or(patch.RejectDuplicates, &p.RejectDuplicates)
	patch.Redact = cmp.Or(patch.Redact, &p.Redact)
	patch.MaxRecords = cmp.Or(patch.MaxRecords, &p.MaxRecords)
	patch.MaxBytes = cmp.Or(patch.MaxBytes, &p.MaxBytes)
	if level > 1 { // level 1 refuses the field, and knows no other value
		patch.BirthLeadUs = cmp.Or(patch.BirthLeadUs, new(fsm.Micros(p.BirthLead)))
	}
}

// deleteNamespace deletes a namespace; its name can never be used again. With force its
// records are deleted too.
func (c *call) deleteNamespace() *reply {
	cmd := &fsm.Command{
		Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: c.namespace, Credential: c.callerCredentialName(),
		AttemptId: c.srv.newID(), CorrelationId: c.correlationID,
	}
	if s, ok := c.query["force"]; ok {
		switch s {
		case "true":
			cmd.Force = true
		case "false":
		default:
			return c.errorReply(invalidRequestError("force must be true or false"))
		}
	}
	var err *idem.Error
	if cmd.ExpectedVersion, err = parseIfMatchVersion(c.r.Header); err != nil {
		return c.errorReply(err)
	}
	res, rep := c.proposeAdminCommand(cmd)
	if rep != nil {
		return rep
	}
	c.srv.metrics.forgetNamespace(c.namespace)
	return res.toReply()
}

// holdOrOpenNamespace holds a namespace (nobody can claim its keys), or opens it again.
func (c *call) holdOrOpenNamespace(op fsmpb.Op) *reply {
	var body auditFields
	err := c.decodeBody(&body, false)
	if err != nil {
		return c.errorReply(err)
	}
	cmd := &fsm.Command{
		Op: op, Namespace: c.namespace, Credential: c.callerCredentialName(),
		AttemptId: c.srv.newID(), CorrelationId: c.correlationID,
	}
	if err := body.copyToCommand(cmd); err != nil {
		return c.errorReply(err)
	}
	if cmd.ExpectedVersion, err = parseIfMatchVersion(c.r.Header); err != nil {
		return c.errorReply(err)
	}
	return c.proposeNamespaceChange(cmd)
}

// proposeNamespaceChange proposes cmd, and responds with the changed namespace.
func (c *call) proposeNamespaceChange(cmd *fsm.Command) *reply {
	res, rep := c.proposeAdminCommand(cmd)
	if rep != nil {
		return rep
	}
	if res.result.Namespace == nil {
		return c.errorReply(c.logInternalError("%v without a namespace", cmd.Op))
	}
	c.srv.metrics.namespaces.add(c.namespace)
	var level uint32 // the change is made, so a read that fails only leaves callerInUse out
	_, _, _ = c.readStateMachine(fsm.ReadOptions{}, func(m *fsm.Machine, _ fsm.Moment) { level = m.Level() })
	rep = res.toReply()
	rep.body, rep.etag = toAPINamespace(res.result.Namespace, level), res.result.Namespace.Version
	return rep
}

// parsePolicyPatch checks each part of a policy on its own. The state machine checks whether the
// parts fit together, because it knows the policy that they change.
func parsePolicyPatch(p *idem.Policy) (*fsmpb.PolicyPatch, *idem.Error) {
	patch := &fsmpb.PolicyPatch{
		Preset:           p.Preset,
		Redact:           p.Redact,
		MaxResponseBytes: p.MaxResponseBytes,
		MaxRecords:       p.MaxRecords,
		MaxBytes:         p.MaxBytes,
		Caller:           p.Caller,
		KeepForever:      p.KeepForever,
	}
	if p.Preset != nil {
		if _, ok := fsm.Preset(*p.Preset); !ok {
			return nil, invalidRequestError("preset must be strict or gateway")
		}
	}
	if p.Caller != nil {
		kind, name, _ := strings.Cut(*p.Caller, ":")
		if err := idem.CheckCallerRule(kind, name); err != nil {
			return nil, invalidRequestError("caller: " + err.Error())
		}
	}

	for _, d := range []struct {
		name     string
		value    *string
		into     **int64
		shortest time.Duration
	}{
		{"ttl", p.TTL, &patch.TtlUs, fsm.MinTTL},
		{"retention", p.Retention, &patch.RetentionUs, 0},
		{"lease", p.Lease, &patch.LeaseUs, fsm.MinTTL},
		{"maxLease", p.MaxLease, &patch.MaxLeaseUs, fsm.MinTTL},
		{"fingerprintWindow", p.FingerprintWindow, &patch.FingerprintWindowUs, 0},
		{"birthLead", p.BirthLead, &patch.BirthLeadUs, fsm.MinTTL},
	} {
		if d.value == nil {
			continue
		}
		if d.name == "retention" && idem.MeansForever(*d.value) {
			return nil, invalidRequestError("retention must be a duration: to keep keys for ever, set keepForever to true")
		}
		v, err := idem.ParseDuration(d.name, *d.value, d.shortest, fsm.MaxTTL)
		if err != nil {
			return nil, err
		}
		us := fsm.Micros(v)
		*d.into = &us
	}

	for _, r := range []struct {
		name    string
		value   *string
		into    **bool
		off, on string
	}{
		{"onLeaseExpiry", p.OnLeaseExpiry, &patch.RerunOnLeaseExpiry, "uncertain", "rerun"},
		{"onExpired", p.OnExpired, &patch.RerunOnExpired, "reject", "rerun"},
		{"onDuplicate", p.OnDuplicate, &patch.RejectDuplicates, "replay", "reject"},
	} {
		if r.value == nil {
			continue
		}
		if *r.value != r.off && *r.value != r.on {
			return nil, invalidRequestError(r.name + " must be " + r.off + " or " + r.on)
		}
		on := *r.value == r.on
		*r.into = &on
	}

	for _, n := range []struct {
		name  string
		value *int64
		most  int64
		says  string
	}{
		{"maxResponseBytes", p.MaxResponseBytes, fsm.MaxResponseBytes, "maxResponseBytes must be 0 to 1048576 (1 MiB); it counts the bytes of a response as encoded JSON"},
		{"maxRecords", p.MaxRecords, 1<<63 - 1, "maxRecords must not be negative; 0 is no limit"},
		{"maxBytes", p.MaxBytes, 1<<63 - 1, "maxBytes must not be negative; 0 is no limit"},
	} {
		if n.value != nil && (*n.value < 0 || *n.value > n.most) {
			return nil, invalidRequestError(n.says)
		}
	}
	return patch, nil
}

func toAPINamespace(ns *fsm.Namespace, level uint32) *idem.Namespace {
	p := ns.Policy
	duration := func(d time.Duration) *string { s := idem.FormatDuration(d); return &s }
	choice := func(on bool, yes, no string) *string {
		if on {
			return &yes
		}
		return &no
	}

	var formers []string
	for _, f := range ns.FormerCallers {
		formers = append(formers, f.Caller)
	}
	var inUse *bool
	if level >= fsm.CallerInUseLevel {
		inUse = &ns.CallerInUse
	}
	var keepForever *bool // never false, so that a saved policy cannot turn it off later
	if p.KeepForever {
		keepForever = &p.KeepForever
	}

	return &idem.Namespace{
		Name: ns.Name, Version: ns.Version, CreatedAt: formatTimestamp(ns.CreatedAt), UpdatedAt: formatTimestamp(ns.UpdatedAt),
		CallerEpoch: ns.CallerEpoch, FormerCallers: formers, HeldSince: formatTimestamp(ns.HeldSince), HoldReason: ns.HoldReason,
		CallerInUse: inUse,
		Policy: idem.Policy{
			TTL: duration(p.TTL), Retention: duration(p.Retention), Lease: duration(p.Lease), MaxLease: duration(p.MaxLease),
			OnLeaseExpiry:    choice(p.RerunOnLeaseExpiry, "rerun", "uncertain"),
			OnExpired:        choice(p.RerunOnExpired, "rerun", "reject"),
			OnDuplicate:      choice(p.RejectDuplicates, "reject", "replay"),
			Redact:           &p.Redact,
			MaxResponseBytes: &p.MaxResponseBytes, MaxRecords: &p.MaxRecords, MaxBytes: &p.MaxBytes,
			FingerprintWindow: duration(p.FingerprintWindow), BirthLead: duration(p.BirthLead), Caller: &p.Caller,
			KeepForever: keepForever,
		},
	}
}
