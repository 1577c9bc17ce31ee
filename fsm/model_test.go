package fsm

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/onced/onced/fsm/fsmpb"
)

// The model is the matrix of docs/reference/semantics.md, section 11, over a map. The call
// selects the row and the record the column. The cell has the result and the next
// state. The model shares no code with the machine. Column D is a claim in doubt
// that may be taken over when its lease ends.
const modelColumns = "AHPULSEXRCKD"

var modelRows = map[string][]string{
	"mine":     strings.Fields("granted>P expired resumed>P resumed>P resumed>P replayed expired granted>P attempt_spent cancelled cancelled uncertain"),
	"other":    strings.Fields("granted>P expired in_flight uncertain granted>P replayed expired granted>P granted>P cancelled cancelled in_flight"),
	"conflict": strings.Fields("granted>P expired conflict conflict conflict conflict expired granted>P conflict cancelled cancelled conflict"),
	"settle":   strings.Fields("not_found not_found ok>S ok>S ok>S already_settled already_settled already_settled ok>S stale_token ok>S ok>S"),
	"release":  strings.Fields("not_found not_found ok>R ok>R ok>R already_settled already_settled already_settled ok stale_token stale_token ok>R"),
	"doubt":    strings.Fields("not_found not_found ok>D ok>D ok>D already_settled already_settled already_settled stale_token stale_token stale_token ok"),
	"extend": strings.Fields("not_found not_found ok>P ok>P ok>P already_settled already_settled already_settled " +
		"stale_token stale_token stale_token uncertain"),
	"stale": strings.Fields("not_found not_found stale_token stale_token stale_token stale_token stale_token " +
		"stale_token stale_token stale_token stale_token stale_token"),
	"resolve":    strings.Fields("not_found not_found in_flight ok>S ok>S already_settled already_settled already_settled ok>S stale_token ok>S ok>S"),
	"notapplied": strings.Fields("not_found not_found in_flight ok>R ok>R already_settled already_settled already_settled ok stale_token stale_token ok>R"),
	"cancel":     strings.Fields("ok>C expired in_flight uncertain uncertain already_settled expired ok>C ok>K ok ok uncertain"),
}

type modelRecord struct {
	state                               byte // P, S, R, C or K as stored; U, L, E and X follow from the time
	attempt, digest, operation, outcome string
	credentials                         string
	token                               uint64
	claims                              uint32
	created, settled, expires, removeAt Time
	lease                               LeaseTime
	doubted, doubtUnbinds, unbound      bool
	spent                               string // attempts, one letter each
	ttl, retention                      time.Duration
	rerunLapsed, rerunExpired           bool
	from, until                         Time // the window of redriveFor; 0: none
	redrives                            uint32
	effect                              uint64 // the first token with its effect id; 0: none
	byVerdict                           bool   // released by not_applied
	encryptionKey                       uint64 // of its response
	kept                                bool   // for ever
	erased                              bool
}

type referenceModel struct {
	now             Time
	leaseTime       LeaseTime
	lastToken       uint64
	level           uint32
	generation      uint64 // its generation; 0: it was never restored
	policy          map[string]Policy
	horizon         map[string]Time
	ttlRaised       map[string]Time
	heldSince       map[string]Time         // since when; 0: not held
	recs            map[string]*modelRecord // "namespace/key"
	fingerprintKeys map[string]string       // "namespace/fingerprint" to key
	keyNeededUntil  map[uint64]Time         // until when each encryption key is needed
}

func (rm *referenceModel) stateLetterOfKey(ns, key string) byte {
	r, p := rm.recs[ns+"/"+key], rm.policy[ns]
	if r == nil {
		return rm.stateLetterOfAbsentKey(ns, key)
	}
	switch takeover := r.rerunLapsed && p.RerunOnLeaseExpiry; {
	case r.state == 'P' && rm.leaseTime < r.lease && r.doubted && takeover:
		return 'D'
	case r.state == 'P' && rm.leaseTime >= r.lease && takeover:
		return 'L'
	case r.state == 'P' && (r.doubted || rm.leaseTime >= r.lease):
		return 'U'
	case r.state == 'S' && rm.now >= r.expires && r.rerunExpired && p.RerunOnExpired:
		return 'X'
	case r.state == 'S' && rm.now >= r.expires:
		return 'E'
	}
	return r.state
}

func (rm *referenceModel) stateLetterOfAbsentKey(ns, key string) byte {
	if born, ok := modelKeyCreationTimes[key]; ok && born <= rm.horizon[ns] {
		return 'H'
	}
	return 'A'
}

// isKeyDatedTooFarAhead reports whether a key was created further ahead than the namespace allows.
func (rm *referenceModel) isKeyDatedTooFarAhead(ns, key string) bool {
	p := rm.policy[ns]
	born, ok := modelKeyCreationTimes[key]
	return ok && !p.RerunOnExpired && born > rm.now+Time(Micros(min(p.Retention, p.BirthLead)))
}

// isKeyBlockedByHold reports whether the namespace is held and the key is not certainly
// newer.
func (rm *referenceModel) isKeyBlockedByHold(ns, key string) bool {
	p, since := rm.policy[ns], rm.heldSince[ns]
	lead := Time(Micros(p.BirthLead))
	born, ok := modelKeyCreationTimes[key]
	ok = ok && (rm.level < 9 || p.BirthLead < 24*time.Hour)
	return since != 0 && !(ok && !p.RerunOnExpired && born > since+lead && born <= rm.now+lead)
}

// The keys that carry a creation time, with that time.
var modelKeyCreationTimes = func() map[string]Time {
	out := map[string]Time{}
	for i, after := range []time.Duration{0, 20 * time.Millisecond, time.Minute + 5*time.Millisecond, time.Minute + 45*time.Millisecond} {
		t := t0.Add(after)
		out[uuidV7At(t, i)] = t
	}
	return out
}()

// isDueForRemoval reports whether the retention of r is over, and nothing keeps it.
func (rm *referenceModel) isDueForRemoval(ns string, r *modelRecord) bool {
	return rm.now >= rm.endOfRetention(ns, r) && !r.kept && (r.state == 'R' || !rm.policy[ns].KeepForever)
}

// endOfRetention returns the end of the record's own period, or of its namespace's if that is later.
func (rm *referenceModel) endOfRetention(ns string, r *modelRecord) Time {
	p := rm.policy[ns]
	switch {
	case rm.level < 9 || r.state == 'R':
		return r.removeAt
	case r.created <= rm.ttlRaised[ns]:
		return max(r.removeAt, r.expires.Add(p.Retention), r.settled.Add(p.TTL+p.Retention))
	}
	return max(r.removeAt, r.expires.Add(p.Retention))
}

// forget removes the outcomes and cancellations that are past their retention, and for which chosen is true.
func (rm *referenceModel) forget(ns string, chosen func(key string, r *modelRecord) bool) (removed int) {
	for id, r := range rm.recs {
		key, ok := strings.CutPrefix(id, ns+"/")
		if !ok || !chosen(key, r) || r.state == 'P' || r.state == 'R' || rm.now < rm.endOfRetention(ns, r) {
			continue
		}
		born, dated := modelKeyCreationTimes[key]
		if r.kept && !dated {
			born = rm.now - (r.expires - r.settled) // no run lasts a day
		}
		if !r.rerunExpired || !rm.policy[ns].RerunOnExpired {
			rm.horizon[ns] = max(rm.horizon[ns], r.created, born)
		}
		delete(rm.recs, id)
		removed++
	}
	return removed
}

// shrinkToKeepForever reduces r to the fields that stay for ever.
func (r *modelRecord) shrinkToKeepForever() {
	was := *r
	*r = modelRecord{
		kept: true, state: was.state, operation: was.operation, outcome: was.outcome, token: was.token, claims: was.claims,
		created: was.created, settled: was.settled, expires: was.expires, ttl: was.ttl,
	}
	if was.erased && was.operation != "" {
		r.operation = "(redacted)"
	}
	if was.state == 'K' {
		r.effect, r.from, r.until, r.redrives = was.effect, was.from, was.until, was.redrives
	}
}

// reshrinkIfKeptForever ends the change of r to an outcome. A kept record stays kept, and replays nothing.
func (rm *referenceModel) reshrinkIfKeptForever(r *modelRecord) {
	if r.kept {
		r.expires = rm.now
		r.shrinkToKeepForever()
	}
}

// passesOnEffectID reports whether the next claim may get the effect id of r.
func (rm *referenceModel) passesOnEffectID(r *modelRecord) bool {
	return rm.level >= 4 && r.state == 'R' && !r.byVerdict && r.effect != 0
}

// idempotencyKeyOfCommand returns the key that a reserve means.
func (rm *referenceModel) idempotencyKeyOfCommand(c *Command) string {
	if c.Fingerprint == "" {
		return c.Key
	}
	if key, ok := rm.fingerprintKeys[c.Namespace+"/"+c.Fingerprint]; ok {
		r := rm.recs[c.Namespace+"/"+key]
		if r != nil && (r.state == 'P' || (r.state == 'S' || rm.passesOnEffectID(r)) &&
			rm.now-r.settled < Time(Micros(rm.policy[c.Namespace].FingerprintWindow))) {
			return key
		}
	}
	return fmt.Sprintf("%s:%d", c.Fingerprint, rm.now/60_000_000)
}

// applyCommand returns the result and changes the state as the cell says.
func (rm *referenceModel) applyCommand(c *Command) string {
	if c.Op == fsmpb.Op_OP_ABANDON {
		return rm.abandon(c)
	}

	key := rm.idempotencyKeyOfCommand(c)
	id := c.Namespace + "/" + key
	r, p := rm.recs[id], rm.policy[c.Namespace]
	row := ""
	switch c.Op {
	case fsmpb.Op_OP_RESERVE:
		row = "other"
		switch {
		case r == nil:
		case (r.digest != c.RequestDigest || r.operation != c.Operation) && !((r.state == 'R' || r.state == 'S') && r.unbound):
			row = "conflict"
		case r.attempt == c.AttemptId:
			row = "mine"
		}
	case fsmpb.Op_OP_CANCEL:
		row = "cancel"
	default:
		row = map[fsmpb.Op]string{
			fsmpb.Op_OP_COMMIT: "settle", fsmpb.Op_OP_FAIL: "settle", fsmpb.Op_OP_RELEASE: "release",
			fsmpb.Op_OP_EXTEND: "extend", fsmpb.Op_OP_RESOLVE: "resolve", fsmpb.Op_OP_DOUBT: "doubt",
		}[c.Op]
		if row == "resolve" && c.Verdict == fsmpb.Verdict_VERDICT_NOT_APPLIED {
			row = "notapplied"
		}
		if r != nil && r.token != c.Token {
			row = "stale"
		}
	}

	column := rm.stateLetterOfKey(c.Namespace, key)
	lost := rm.isKeyBlockedByHold(c.Namespace, key)
	starts := c.Op == fsmpb.Op_OP_RESERVE || c.Op == fsmpb.Op_OP_CANCEL
	if lost && starts && r != nil && r.state != 'P' && rm.isDueForRemoval(c.Namespace, r) {
		column = rm.stateLetterOfAbsentKey(c.Namespace, key)
	}

	out := commandOutcomeText(c)
	if (row == "settle" || row == "resolve") && r != nil && r.state == 'S' && r.outcome == out {
		return "ok"
	}
	if column == 'A' && starts && lost {
		return "held"
	}
	if column == 'A' && starts && rm.isKeyDatedTooFarAhead(c.Namespace, key) {
		return "invalid"
	}
	if r != nil && r.state == 'P' && (row == "mine" || row == "extend") && r.doubted {
		return "uncertain"
	}
	if r != nil && row == "notapplied" && r.doubted && rm.leaseTime < r.lease && !c.Sure {
		return "in_flight"
	}

	redrive := row == "other" && strings.IndexByte("ULD", column) >= 0 && (r.until != 0 || c.RedriveForUs != 0)
	if redrive {
		if refusal := rm.redriveRefusal(r, c); refusal != "" {
			return refusal
		}
		column = 'L'
	}
	if r != nil && strings.Contains(r.spent, c.AttemptId) &&
		(row == "other" && strings.IndexByte("RPLD", column) >= 0 || (row == "other" || row == "mine") && column == 'X') {
		return "attempt_spent"
	}

	answer, next, changes := strings.Cut(modelRows[row][strings.IndexByte(modelColumns, column)], ">")
	if answer == "replayed" && p.RejectDuplicates {
		answer = "duplicate"
	}
	if answer == "replayed" && r.credentials != c.CredentialDigest && r.unbound {
		answer = "duplicate"
	}
	if answer == "replayed" && r.credentials != c.CredentialDigest {
		return "other_credentials"
	}

	if row == "notapplied" && c.AllAttempts && r != nil && rm.passesOnEffectID(r) {
		r.byVerdict, r.effect, r.from, r.until = true, 0, 0, 0
	}
	if row == "notapplied" && column == 'R' && c.Unbound && !r.unbound && rm.level >= 7 {
		if rm.passesOnEffectID(r) {
			return "uncertain"
		}
		r.unbound = true
	}
	if !changes {
		return answer
	}

	if r != nil && r.until != 0 && answer != "granted" {
		fails := c.Op == fsmpb.Op_OP_FAIL || c.Verdict == verdictFailed
		if row == "notapplied" && !c.AllAttempts ||
			r.redrives > 0 && (row == "release" || fails && !c.AllAttempts || next == "P" && rm.now >= r.until) {
			return "uncertain"
		}
	}
	if lost && (answer == "granted" || row == "cancel") {
		return "held"
	}
	if answer == "granted" && c.LacksEncryptionKey {
		return "unavailable"
	}

	if r == nil {
		r = &modelRecord{created: rm.now}
		rm.recs[id] = r
	}
	switch next {
	case "P":
		if answer == "granted" {
			was := *r
			created, spent := r.created, r.spent+r.attempt
			spent = spent[max(0, len(spent)-maxSpentAttempts):]
			if column == 'X' {
				created = rm.now
			}
			rm.lastToken = max(rm.lastToken+1, uint64(rm.now))
			*r = modelRecord{
				state: 'P', attempt: c.AttemptId, digest: c.RequestDigest, operation: c.Operation, token: rm.lastToken,
				claims: r.claims + 1, created: created, ttl: p.TTL, retention: p.Retention,
				rerunLapsed: p.RerunOnLeaseExpiry, rerunExpired: p.RerunOnExpired,
				spent: spent, credentials: c.CredentialDigest, erased: was.erased && column != 'X',
			}

			if c.RedriveForUs != 0 {
				r.rerunLapsed, r.effect, r.from, r.until = false, rm.lastToken, rm.now, rm.now+Time(c.RedriveForUs)
			}
			until := min(was.until, was.from+Time(c.RedriveForUs))
			if redrive ||
				rm.passesOnEffectID(&was) && was.digest == r.digest && was.operation == r.operation && rm.now.Add(p.Lease) <= until {
				r.effect, r.from, r.until = was.effect, was.from, until
			}
			if redrive {
				r.redrives, r.lease = was.redrives+1, was.lease
			}
			if c.Fingerprint != "" {
				rm.fingerprintKeys[c.Namespace+"/"+c.Fingerprint] = key
			}
		}
		if r.redrives > 0 {
			p.Lease = min(p.Lease, r.until.Sub(rm.now))
		}
		r.lease = max(r.lease, rm.leaseTime.Add(p.Lease+p.Lease/1000))
	case "D":
		if !r.doubted {
			r.doubted, r.doubtUnbinds = true, c.Unbound && rm.level >= 9
		}
	case "S":
		r.lease, r.doubted, r.doubtUnbinds, r.unbound = 0, false, false, false
		r.state, r.outcome, r.settled, r.expires = 'S', out, rm.now, rm.now.Add(r.ttl)
		r.encryptionKey = c.EncryptionKey
		r.removeAt = r.expires.Add(r.retention)
		rm.reshrinkIfKeptForever(r)
		rm.keyNeededUntil[r.encryptionKey] = max(rm.keyNeededUntil[r.encryptionKey], r.expires)
	case "R":
		r.lease, r.doubted, r.doubtUnbinds, r.unbound = 0, false, false, c.Unbound || row == "notapplied" && r.doubtUnbinds
		r.state, r.settled, r.removeAt, r.byVerdict = 'R', rm.now, rm.now.Add(r.ttl), row == "notapplied"
		if rm.passesOnEffectID(r) {
			r.removeAt = max(r.removeAt, r.until)
		}
	case "C":
		*r = modelRecord{
			state: 'C', created: rm.now, settled: rm.now, expires: rm.now.Add(p.TTL), removeAt: rm.now.Add(p.TTL + p.Retention),
			ttl: p.TTL, retention: p.Retention, rerunLapsed: p.RerunOnLeaseExpiry, rerunExpired: p.RerunOnExpired,
		}
	case "K":
		r.state, r.settled, r.expires, r.removeAt = 'K', rm.now, rm.now.Add(p.TTL), rm.now.Add(p.TTL+p.Retention)
		r.rerunExpired = r.rerunExpired && p.RerunOnExpired
	}
	return answer
}

// abandon is a release with the attempt's own token, or a doubt if the attempt is a redrive.
func (rm *referenceModel) abandon(c *Command) string {
	key := rm.idempotencyKeyOfCommand(c)
	r := rm.recs[c.Namespace+"/"+key]
	switch {
	case c.Generation < rm.generation && rm.level >= 7 && (r == nil || r.attempt != c.AttemptId):
		return "unclaimed"
	case c.Generation != rm.generation:
		return "stale_token"
	case r == nil || r.attempt != c.AttemptId || r.state != 'P' && r.state != 'R':
		return "unclaimed"
	case r.doubted:
		return "ok"
	}
	own := &Command{Op: fsmpb.Op_OP_RELEASE, Namespace: c.Namespace, Key: key, Token: r.token}
	if r.state == 'P' && r.redrives > 0 {
		own.Op = fsmpb.Op_OP_DOUBT
	}
	return rm.applyCommand(own)
}

// redriveRefusal returns the refusal of a redrive, or "".
func (rm *referenceModel) redriveRefusal(r *modelRecord, c *Command) string {
	switch {
	case strings.Contains(r.spent, c.AttemptId):
		return "attempt_spent"
	case r.credentials != c.CredentialDigest, rm.now.Add(rm.policy[c.Namespace].Lease) > min(r.until, r.from+Time(c.RedriveForUs)):
		return "uncertain"
	case rm.heldSince[c.Namespace] != 0:
		return "held"
	case r.doubted: // the windows here are shorter than the pause
		return "in_flight"
	}
	return ""
}

// importOutcome records an outcome without a claim.
func (rm *referenceModel) importOutcome(ns, key string, commits bool, digest string) string {
	id := ns + "/" + key
	r, p, column := rm.recs[id], rm.policy[ns], rm.stateLetterOfKey(ns, key)
	verdict := fmt.Sprint(commits)
	switch {
	case rm.heldSince[ns] == 0:
		return "namespace_not_held"
	case r == nil && rm.isKeyDatedTooFarAhead(ns, key):
		return "key_invalid"
	case column == 'P':
		return "in_flight"
	case (column == 'S' || column == 'E') && !rm.isDueForRemoval(ns, r) && strings.HasPrefix(r.outcome, verdict):
		return "stands"
	case (column == 'S' || column == 'E') && !rm.isDueForRemoval(ns, r):
		return "already_settled"
	case rm.level >= 4 && r != nil && r.state != 'S' && r.redrives > 0 && !commits:
		return "uncertain"
	case r == nil || r.state == 'S':
		r = &modelRecord{created: rm.now, ttl: p.TTL, retention: p.Retention, rerunLapsed: p.RerunOnLeaseExpiry, rerunExpired: p.RerunOnExpired}
		rm.recs[id] = r
	}
	r.lease, r.doubted, r.doubtUnbinds, r.unbound = 0, false, false, r.unbound || r.token == 0
	r.state, r.outcome, r.settled, r.expires = 'S', verdict+digest, rm.now, rm.now.Add(r.ttl)
	r.removeAt = r.expires.Add(r.retention)
	rm.reshrinkIfKeptForever(r)
	return "settled"
}

// redact returns the result of a redaction.
func (rm *referenceModel) redact(ns, key string) string {
	switch column := rm.stateLetterOfKey(ns, key); {
	case column == 'A' || column == 'H':
		return "not_found"
	case column == 'P':
		return "in_flight"
	case column == 'U' || column == 'L' || column == 'D':
		return "uncertain"
	}
	r := rm.recs[ns+"/"+key]
	r.encryptionKey, r.erased = 0, rm.level >= 9
	if r.kept {
		r.shrinkToKeepForever()
	}
	return "ok"
}

func commandOutcomeText(c *Command) string {
	verdict := c.Op == fsmpb.Op_OP_COMMIT || c.Verdict == fsmpb.Verdict_VERDICT_COMMITTED
	return fmt.Sprint(verdict, c.OutcomeDigest)
}

// sweep removes or keeps everything that is due.
func (rm *referenceModel) sweep() (removed, kept int) {
	rise := map[string]Time{}
	for id, r := range rm.recs {
		ns, key, _ := strings.Cut(id, "/")
		lax := r.rerunExpired && rm.policy[ns].RerunOnExpired
		switch column := rm.stateLetterOfKey(ns, key); {
		case column == 'P' || column == 'U' || column == 'D' || column == 'L' && rm.leaseTime < r.lease.Add(r.ttl+r.retention):
			continue
		case column != 'L' && rm.now < r.removeAt, r.kept:
			continue
		case column != 'L' && rm.now < rm.endOfRetention(ns, r):
			r.removeAt = rm.endOfRetention(ns, r)
			continue
		case column != 'L' && !rm.isDueForRemoval(ns, r):
			r.shrinkToKeepForever()
			kept++
			continue
		case (r.state == 'S' || r.state == 'C' || r.state == 'K') && !lax:
			rise[ns] = max(rise[ns], r.created, modelKeyCreationTimes[key])
		}
		delete(rm.recs, id)
		removed++
	}
	for ns, h := range rise {
		rm.horizon[ns] = max(rm.horizon[ns], h)
	}
	return removed, kept
}

func TestMachineAgainstModel(t *testing.T) {
	t.Parallel()
	ms := func(n int) *int64 { return proto.Int64(int64(n) * 1000) }
	short := func(p *fsmpb.PolicyPatch) *fsmpb.PolicyPatch {
		p.TtlUs, p.RetentionUs, p.LeaseUs, p.MaxLeaseUs, p.FingerprintWindowUs = ms(9), ms(7), ms(5), ms(60), ms(4)
		p.BirthLeadUs = ms(6)
		return p
	}
	policies := []*fsmpb.PolicyPatch{
		short(noRerunPolicy()), short(rerunPolicy()),
		short(&fsmpb.PolicyPatch{RerunOnLeaseExpiry: proto.Bool(true), RerunOnExpired: proto.Bool(false), RejectDuplicates: proto.Bool(true)}),
		short(&fsmpb.PolicyPatch{RerunOnLeaseExpiry: proto.Bool(false), RerunOnExpired: proto.Bool(true), RejectDuplicates: proto.Bool(false)}),
	}
	keys := append([]string{key1, "order-00000002"}, slices.Sorted(maps.Keys(modelKeyCreationTimes))...) // a seed must give the same cases

	steps := 0
	t.Cleanup(func() { t.Logf("%d operations of the machine as the model has them", steps) })
	rapid.Check(t, func(rt *rapid.T) {
		tm := newTestMachine(t)
		tm.now = t0 - t0%minute + minute - 30_000 // the end of a minute is near
		rm := &referenceModel{
			leaseTime: tm.leaseTime(),
			policy:    map[string]Policy{}, horizon: map[string]Time{}, heldSince: map[string]Time{}, ttlRaised: map[string]Time{},
			recs: map[string]*modelRecord{}, fingerprintKeys: map[string]string{}, keyNeededUntil: map[uint64]Time{},
		}
		rm.level = rapid.SampledFrom([]uint32{Level, Level, Level, 6, 3}).Draw(rt, "level")
		if rapid.IntRange(0, 2).Draw(rt, "restored") == 0 { // long ago, while it was empty, and without a hold
			tm.m.FenceRestore(0, "", false)
			rm.generation, rm.lastToken = 1, uint64(time.Hour.Microseconds())
			rm.horizon["team"] = 1
		}
		tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: rm.level})

		setPolicy := func(ns string, patch *fsmpb.PolicyPatch) {
			patch = proto.CloneOf(patch)
			if reruns := patch.GetRerunOnExpired() || patch.GetRerunOnLeaseExpiry(); rm.level >= 7 {
				patch.KeepForever = new(!reruns && rapid.IntRange(0, 3).Draw(rt, "keep") > 0)
			}
			patch.TtlUs = ms(rapid.SampledFrom([]int{9, 9, 9, 18}).Draw(rt, "ttl"))
			patch.RetentionUs = ms(rapid.SampledFrom([]int{7, 7, 7, 25}).Draw(rt, "retention"))
			if Duration(*patch.TtlUs) > rm.policy[ns].TTL {
				rm.ttlRaised[ns] = tm.now
			}
			tm.putNamespace(ns, patch)
			rm.policy[ns], _ = ApplyPatch(rm.policy[ns], patch, rm.level)
			rm.now = tm.now
		}
		for _, ns := range []string{"default", "team"} {
			rm.policy[ns], _ = Preset("strict")
			setPolicy(ns, policies[rapid.IntRange(0, 3).Draw(rt, "policy")])
		}

		// Half of the runs are about effects, with one key so that they have several attempts.
		// Some of those release often, as a holder does that is wrong about its work.
		keys, windows, spaces := keys, []int64{0}, []string{"default", "team"}
		ops, fewestSteps := []fsmpb.Op{1, 1, 1, 1, 2, 3, 4, 5, 6, 7, 15}, 1
		switch rapid.IntRange(0, 4).Draw(rt, "theme") {
		case 4: // keys that outlive their retention
			ops, spaces, keys, fewestSteps = []fsmpb.Op{1, 1, 1, 2, 2, 3, 4, 6, 11, 7, 11}, spaces[:1], keys[:3], 50
			setPolicy(spaces[0], policies[0])
		case 0:
			ops, spaces, fewestSteps = []fsmpb.Op{1, 4, 1, 4, 1, 7, 1, 4, 7, 1, 15}, spaces[:1], 50
			fallthrough
		case 1:
			keys, windows = keys[:1], []int64{200_000, 40_000, 15_000, 0}
		}

		nsGen := rapid.SampledFrom(spaces)
		for i := rapid.IntRange(fewestSteps, 60).Draw(rt, "steps"); i > 0; i-- {
			// Often jump exactly to an edge, or a microsecond beside it.
			if at, ok := tm.m.NextDue(); ok && at > tm.now && rapid.IntRange(0, 4).Draw(rt, "edge") == 0 {
				tm.now = max(tm.now, at-1+Time(rapid.IntRange(0, 2).Draw(rt, "beside")))
			} else {
				tm.now += Time(rapid.SampledFrom([]int{0, 1, 999, 2500, 4000, 5000, 9000, 30000}).Draw(rt, "pass"))
			}
			if rapid.IntRange(0, 7).Draw(rt, "lease time lags") == 0 {
				tm.leaseTimeLag += min(3000, tm.leaseTime()-rm.leaseTime)
			}
			rm.now, rm.leaseTime = tm.now, tm.leaseTime()

			ns := nsGen.Draw(rt, "ns")
			kind := rapid.IntRange(0, 16).Draw(rt, "kind")
			if kind < len(ops) && ops[kind] == fsmpb.Op_OP_SWEEP {
				kind = 12
			}
			switch kind {
			case 11:
				setPolicy(ns, policies[rapid.IntRange(0, 3).Draw(rt, "policy")])
			case 12:
				res := tm.mustApply(sweepCmd(MaxSweep))
				if removed, kept := rm.sweep(); res.Removed != removed || res.Kept != kept || res.More {
					rt.Fatalf("sweep = %+v, want %d removed and %d kept as in the model", res, removed, kept)
				}
			case 13:
				if rapid.Bool().Draw(rt, "hold") {
					if tm.mustApply(holdNamespaceCmd(ns)); rm.heldSince[ns] == 0 {
						rm.heldSince[ns] = tm.now
					}
				} else {
					tm.mustApply(openNamespaceCmd(ns))
					rm.heldSince[ns] = 0
				}

			case 14:
				key, commits := rapid.SampledFrom(keys).Draw(rt, "key"), rapid.Bool().Draw(rt, "commits")
				verdict := map[bool]fsmpb.Verdict{true: verdictCommitted, false: verdictFailed}[commits]
				c := importCmd(importedOutcome(key, verdict, "o1"))
				c.Namespace = ns
				want, res := rm.importOutcome(ns, key, commits, "o1"), tm.apply(c)
				got := "stands"
				switch {
				case res.Code != "":
					got = string(res.Code)
				case res.Recorded > 0:
					got = "settled"
				case len(res.Unsettled) > 0:
					got = strings.TrimPrefix(res.Unsettled[0].Code, "idempotency_")
				}
				if got != want {
					rt.Fatalf("%v: result = %s, want %s as in the model", c, got, want)
				}

			case 15:
				c := redactCmd(rapid.SampledFrom(keys).Draw(rt, "key"))
				c.Namespace = ns
				want, got := rm.redact(ns, c.Key), resultName(tm.apply(c))
				if got == "repeat" {
					got = "ok"
				}
				if got != want {
					rt.Fatalf("%v: result = %s, want %s as in the model", c, got, want)
				}

			case 16:
				if rm.level < 9 {
					continue
				}
				only := rapid.SampledFrom(append([]string{"", ""}, keys...)).Draw(rt, "key")
				before := tm.now - Time(rapid.SampledFrom([]int{0, 20_000, 50_000}).Draw(rt, "before"))
				want := rm.forget(ns, func(key string, r *modelRecord) bool { return key == only || only == "" && r.settled < before })
				got := 0
				if only == "" {
					got = tm.forgetInSteps(ns, before, 2)
				} else {
					got = tm.apply(&Command{Op: fsmpb.Op_OP_FORGET, Namespace: ns, Key: only}).Removed
				}
				if got != want {
					rt.Fatalf("forget %q before %d removed %d records, want %d as in the model", only, before, got, want)
				}

			default:
				c := &Command{
					Op:  ops[kind],
					Key: rapid.SampledFrom(keys).Draw(rt, "key"), Namespace: ns,
					AttemptId:     rapid.SampledFrom([]string{"a", "b", "c"}).Draw(rt, "attempt"),
					RequestDigest: rapid.SampledFrom([]string{digestA, digestA, digestA, digestB}).Draw(rt, "request"),
					Operation:     rapid.SampledFrom([]string{"pay", "pay", "pay", "refund"}).Draw(rt, "operation"),
					OutcomeDigest: rapid.SampledFrom([]string{"o1", "o1", "o2"}).Draw(rt, "outcome"), HasResponse: true,
					Verdict:          fsmpb.Verdict(rapid.IntRange(1, 3).Draw(rt, "verdict")),
					CredentialDigest: rapid.SampledFrom([]string{"", "", "", "other"}).Draw(rt, "credentials"),
					Unbound:          rapid.Bool().Draw(rt, "unbound"), Sure: rapid.Bool().Draw(rt, "sure"),
					RedriveForUs: rapid.SampledFrom(windows).Draw(rt, "window"), AllAttempts: rapid.Bool().Draw(rt, "all attempts"),
				}

				if rm.level >= EncryptionLevel {
					c.EncryptionKey = rapid.SampledFrom([]uint64{0, encKeyA, encKeyB}).Draw(rt, "encryption key")
					c.LacksEncryptionKey = rapid.IntRange(0, 9).Draw(rt, "keyless") == 9
				}
				if c.Op != fsmpb.Op_OP_RESOLVE {
					c.Verdict = 0
				}
				if key, ok := tm.m.lookUpFingerprint(ns, "trade:x"); ok && rapid.Bool().Draw(rt, "of trade") {
					c.Key = key
				}
				if rm.level >= 6 && c.Op == fsmpb.Op_OP_RESERVE && rapid.IntRange(0, 5).Draw(rt, "abandon") == 5 {
					generations := []uint64{rm.generation, rm.generation, 0, rm.generation + 1}
					c.Op, c.Generation = fsmpb.Op_OP_ABANDON, rapid.SampledFrom(generations).Draw(rt, "generation")
				}
				if ops[kind] == fsmpb.Op_OP_RESERVE && rapid.IntRange(0, 3).Draw(rt, "fp") == 0 {
					c.Key, c.Fingerprint = "", "trade:x"
				}
				if r, ok := tm.m.Record(ns, c.Key); ok && rapid.IntRange(0, 5).Draw(rt, "stale") > 0 {
					c.Token = r.Token
				}
				if c.Token == 0 {
					c.Token = 77
				}

				local, isLocal := tm.m.Replay(c, tm.now)
				want := rm.applyCommand(c)
				res := tm.apply(c)
				got := strings.TrimSuffix(resultName(res), "+1")
				if got == "repeat" || got == "ok" {
					got = "ok"
				}
				if got != want {
					rt.Fatalf("%v: result = %s, want %s as in the model", c, got, want)
				}
				if isLocal && !sameResult(local, res) {
					rt.Fatalf("%v: result from memory = %+v, want %+v as from the log", c, local, res)
				}
			}

			assertMatchesModel(rt, rm, tm.m)
			steps++
		}

		assertIndexesAndCountsConsistent(t, tm.m)
		b := snapshotOf(t, tm.m)
		if !bytes.Equal(b, snapshotOf(t, loadSnapshot(t, b))) {
			rt.Fatal("the snapshot of a restored machine differs from the one that it was restored from")
		}
	})
}

func (m *Machine) recordCount() (n int) {
	for _, sp := range m.namespaces {
		n += int(sp.records)
	}
	return n
}

func assertMatchesModel(rt *rapid.T, rm *referenceModel, m *Machine) {
	if m.LastToken() != rm.lastToken || m.recordCount() != len(rm.recs) {
		rt.Fatalf("last fencing token = %d, want %d; records = %d, want %d as in the model",
			m.LastToken(), rm.lastToken, m.recordCount(), len(rm.recs))
	}

	var needed []EncryptionKey
	for _, id := range []uint64{encKeyA, encKeyB} {
		if rm.keyNeededUntil[id] > rm.now {
			needed = append(needed, EncryptionKey{id, rm.keyNeededUntil[id]})
		}
	}
	if got := m.EncryptionKeys(rm.now); !slices.Equal(got, needed) {
		rt.Fatalf("needed encryption keys = %v, want %v as in the model", got, needed)
	}

	for ns := range rm.policy {
		if sp, _ := m.Namespace(ns); sp.Horizon != rm.horizon[ns] {
			rt.Fatalf("namespace %s: horizon = %d, want %d as in the model", ns, sp.Horizon, rm.horizon[ns])
		}
	}

	for id, want := range rm.recs {
		ns, key, _ := strings.Cut(id, "/")
		r, ok := m.Record(ns, key)
		if !ok {
			rt.Fatalf("the machine lacks the record %s, which the model has", id)
		}

		letter := map[Status]byte{Pending: 'P', Committed: 'S', Failed: 'S', Released: 'R', Cancelled: 'C'}[r.Status]
		if letter == 'C' && r.Token != 0 {
			letter = 'K'
		}
		got := modelRecord{
			state: letter, attempt: r.AttemptID, digest: r.RequestDigest, operation: r.Operation, token: r.Token,
			claims: r.Attempt, created: r.CreatedAt, lease: r.LeaseEnd,
			rerunLapsed: r.RerunOnLeaseExpiry, rerunExpired: r.RerunOnExpired, removeAt: r.RetainedUntil, encryptionKey: r.EncryptionKey,
			kept: r.Kept, erased: r.Erased, doubtUnbinds: r.UnbindIfNotApplied,
		}
		if e := r.Effect; e != nil {
			got.from, got.until, got.redrives = e.From, e.Until, e.Redrives
			if sum := sha256.Sum256(binary.BigEndian.AppendUint64(nil, want.effect)); e.ID == hex.EncodeToString(sum[:16]) {
				got.effect = want.effect
			}
		}

		w := *want
		if got.byVerdict = w.byVerdict; letter == 'R' {
			got.byVerdict = r.NotApplied
		}
		got.credentials, got.spent, got.doubted, got.unbound = w.credentials, w.spent, r.Doubted(), r.Unbound
		if r.CredentialDigest != w.credentials || len(r.Spent) != len(w.spent) {
			rt.Fatalf("record %s: credentials %q, %d spent attempts; want %q and the attempts %q as in the model",
				id, r.CredentialDigest, len(r.Spent), w.credentials, w.spent)
		}
		got.settled, got.expires, got.ttl, got.retention = w.settled, w.expires, w.ttl, w.retention
		if letter == 'S' {
			got.expires, got.settled = r.ExpiresAt, r.SettledAt
		}
		got.outcome = w.outcome
		if letter == 'S' {
			got.outcome = fmt.Sprint(r.Status == Committed, r.OutcomeDigest)
		}
		if letter == 'C' {
			got.rerunLapsed = w.rerunLapsed
		}

		if got != w {
			rt.Fatalf("record %s differs from the model:\n got %+v\nwant %+v", id, got, w)
		}
	}
}
