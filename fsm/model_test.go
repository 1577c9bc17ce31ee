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
// selects the row and the record the column. The cell has the answer and the next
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
	state                           byte // P, S, R, C or K as stored; U, L, E and X follow from the time
	attempt, digest, operation, out string
	credentials                     string
	token                           uint64
	claims                          uint32
	created, settled, exp, gone     Time
	lease                           LeaseTime
	doubted, unbound                bool
	spent                           string // attempts, one letter each
	ttl, keep                       time.Duration
	laxLease, laxExpired            bool
	from, until                     Time // the window of redriveFor; 0: none
	redrives                        uint32
	effect                          uint64 // the first token with its effect id; 0: none
	byVerdict                       bool   // released by not_applied
	encryptionKey                   uint64 // of its response
	kept                            bool   // for ever
}

type model struct {
	now     Time
	leases  LeaseTime
	last    uint64
	level   uint32
	restore uint64 // its generation; 0: it was never restored
	policy  map[string]Policy
	horizon map[string]Time
	held    map[string]Time         // since when; 0: not held
	recs    map[string]*modelRecord // "namespace/key"
	latest  map[string]string       // "namespace/fingerprint" to key
	needed  map[uint64]Time         // until when each encryption key is needed
}

func (d *model) column(ns, key string) byte {
	r, p := d.recs[ns+"/"+key], d.policy[ns]
	if r == nil {
		return d.absent(ns, key)
	}
	switch takeover := r.laxLease && p.RerunOnLeaseExpiry; {
	case r.state == 'P' && d.leases < r.lease && r.doubted && takeover:
		return 'D'
	case r.state == 'P' && d.leases >= r.lease && takeover:
		return 'L'
	case r.state == 'P' && (r.doubted || d.leases >= r.lease):
		return 'U'
	case r.state == 'S' && d.now >= r.exp && r.laxExpired && p.RerunOnExpired:
		return 'X'
	case r.state == 'S' && d.now >= r.exp:
		return 'E'
	}
	return r.state
}

func (d *model) absent(ns, key string) byte {
	if born, ok := modelBorn[key]; ok && born <= d.horizon[ns] {
		return 'H'
	}
	return 'A'
}

// ahead reports whether a key was created further ahead than the namespace allows.
func (d *model) ahead(ns, key string) bool {
	p := d.policy[ns]
	born, ok := modelBorn[key]
	return ok && !p.RerunOnExpired && born > d.now+Time(Micros(min(p.Retention, p.BirthLead)))
}

// mayHaveRun reports whether the namespace is held and the key is not certainly
// newer.
func (d *model) mayHaveRun(ns, key string) bool {
	p, since := d.policy[ns], d.held[ns]
	lead := Time(Micros(p.BirthLead))
	born, ok := modelBorn[key]
	return since != 0 && !(ok && !p.RerunOnExpired && born > since+lead && born <= d.now+lead)
}

// The keys that carry a creation time, with that time.
var modelBorn = func() map[string]Time {
	out := map[string]Time{}
	for i, after := range []time.Duration{0, 20 * time.Millisecond, time.Minute + 5*time.Millisecond, time.Minute + 45*time.Millisecond} {
		t := t0.Add(after)
		out[keyBorn(t, i)] = t
	}
	return out
}()

// removable reports whether the retention of r is over, and nothing keeps it.
func (d *model) removable(ns string, r *modelRecord) bool {
	return d.now >= r.gone && !r.kept && (r.state == 'R' || !d.policy[ns].KeepForever)
}

// keepForEver reduces r to the fields that stay for ever.
func (r *modelRecord) keepForEver() {
	was := *r
	*r = modelRecord{
		kept: true, state: was.state, operation: was.operation, out: was.out, token: was.token, claims: was.claims,
		created: was.created, settled: was.settled, exp: was.exp, ttl: was.ttl,
	}
	if was.state == 'K' {
		r.effect, r.from, r.until, r.redrives = was.effect, was.from, was.until, was.redrives
	}
}

// noteOutcome ends the change of r to an outcome. A kept record stays kept, and replays nothing.
func (d *model) noteOutcome(r *modelRecord) {
	if r.kept {
		r.exp = d.now
		r.keepForEver()
	}
}

// handsOn reports whether the next claim may get the effect id of r.
func (d *model) handsOn(r *modelRecord) bool {
	return d.level >= 4 && r.state == 'R' && !r.byVerdict && r.effect != 0
}

// key returns the key that a reserve means.
func (d *model) key(c *Command) string {
	if c.Fingerprint == "" {
		return c.Key
	}
	if key, ok := d.latest[c.Namespace+"/"+c.Fingerprint]; ok {
		r := d.recs[c.Namespace+"/"+key]
		if r != nil && (r.state == 'P' || (r.state == 'S' || d.handsOn(r)) && d.now-r.settled < Time(Micros(d.policy[c.Namespace].FingerprintWindow))) {
			return key
		}
	}
	return fmt.Sprintf("%s:%d", c.Fingerprint, d.now/60_000_000)
}

// call returns the answer and changes the state as the cell says.
func (d *model) call(c *Command) string {
	if c.Op == fsmpb.Op_OP_ABANDON {
		return d.abandon(c)
	}

	key := d.key(c)
	id := c.Namespace + "/" + key
	r, p := d.recs[id], d.policy[c.Namespace]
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

	column := d.column(c.Namespace, key)
	lost := d.mayHaveRun(c.Namespace, key)
	starts := c.Op == fsmpb.Op_OP_RESERVE || c.Op == fsmpb.Op_OP_CANCEL
	if lost && starts && r != nil && r.state != 'P' && d.removable(c.Namespace, r) {
		column = d.absent(c.Namespace, key)
	}

	out := modelOutcome(c)
	if (row == "settle" || row == "resolve") && r != nil && r.state == 'S' && r.out == out {
		return "ok"
	}
	if column == 'A' && starts && lost {
		return "held"
	}
	if column == 'A' && starts && d.ahead(c.Namespace, key) {
		return "invalid"
	}
	if r != nil && r.state == 'P' && (row == "mine" || row == "extend") && r.doubted {
		return "uncertain"
	}
	if r != nil && row == "notapplied" && r.doubted && d.leases < r.lease && !c.Sure {
		return "in_flight"
	}

	redrive := row == "other" && strings.IndexByte("ULD", column) >= 0 && (r.until != 0 || c.RedriveForUs != 0)
	if redrive {
		if refusal := d.noRedrive(r, c); refusal != "" {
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

	if row == "notapplied" && c.AllAttempts && r != nil && d.handsOn(r) {
		r.byVerdict, r.effect, r.from, r.until = true, 0, 0, 0
	}
	if row == "notapplied" && column == 'R' && c.Unbound && !r.unbound && d.level >= 7 {
		if d.handsOn(r) {
			return "uncertain"
		}
		r.unbound = true
	}
	if !changes {
		return answer
	}

	if r != nil && r.until != 0 && answer != "granted" {
		fails := c.Op == fsmpb.Op_OP_FAIL || c.Verdict == failed
		if row == "notapplied" && !c.AllAttempts || r.redrives > 0 && (row == "release" || fails && !c.AllAttempts || next == "P" && d.now >= r.until) {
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
		r = &modelRecord{created: d.now}
		d.recs[id] = r
	}
	switch next {
	case "P":
		if answer == "granted" {
			was := *r
			created, spent := r.created, r.spent+r.attempt
			spent = spent[max(0, len(spent)-maxSpentAttempts):]
			if column == 'X' {
				created = d.now
			}
			d.last = max(d.last+1, uint64(d.now))
			*r = modelRecord{
				state: 'P', attempt: c.AttemptId, digest: c.RequestDigest, operation: c.Operation, token: d.last,
				claims: r.claims + 1, created: created, ttl: p.TTL, keep: p.Retention,
				laxLease: p.RerunOnLeaseExpiry, laxExpired: p.RerunOnExpired,
				spent: spent, credentials: c.CredentialDigest,
			}

			if c.RedriveForUs != 0 {
				r.laxLease, r.effect, r.from, r.until = false, d.last, d.now, d.now+Time(c.RedriveForUs)
			}
			until := min(was.until, was.from+Time(c.RedriveForUs))
			if redrive || d.handsOn(&was) && was.digest == r.digest && was.operation == r.operation && d.now.Add(p.Lease) <= until {
				r.effect, r.from, r.until = was.effect, was.from, until
			}
			if redrive {
				r.redrives, r.lease = was.redrives+1, was.lease
			}
			if c.Fingerprint != "" {
				d.latest[c.Namespace+"/"+c.Fingerprint] = key
			}
		}
		if r.redrives > 0 {
			p.Lease = min(p.Lease, r.until.Sub(d.now))
		}
		r.lease = max(r.lease, d.leases.Add(p.Lease+p.Lease/1000))
	case "D":
		r.doubted = true
	case "S":
		r.lease, r.doubted, r.unbound = 0, false, false
		r.state, r.out, r.settled, r.exp = 'S', out, d.now, d.now.Add(r.ttl)
		r.encryptionKey = c.EncryptionKey
		r.gone = r.exp.Add(r.keep)
		d.noteOutcome(r)
		d.needed[r.encryptionKey] = max(d.needed[r.encryptionKey], r.exp)
	case "R":
		r.lease, r.doubted, r.unbound = 0, false, c.Unbound
		r.state, r.settled, r.gone, r.byVerdict = 'R', d.now, d.now.Add(r.ttl), row == "notapplied"
		if d.handsOn(r) {
			r.gone = max(r.gone, r.until)
		}
	case "C":
		*r = modelRecord{
			state: 'C', created: d.now, gone: d.now.Add(p.TTL + p.Retention),
			ttl: p.TTL, keep: p.Retention, laxLease: p.RerunOnLeaseExpiry, laxExpired: p.RerunOnExpired,
		}
	case "K":
		r.state, r.gone = 'K', d.now.Add(p.TTL+p.Retention)
		r.laxExpired = r.laxExpired && p.RerunOnExpired
	}
	return answer
}

// abandon is a release with the attempt's own token, or a doubt if the attempt is a redrive.
func (d *model) abandon(c *Command) string {
	key := d.key(c)
	r := d.recs[c.Namespace+"/"+key]
	switch {
	case c.Generation < d.restore && d.level >= 7 && (r == nil || r.attempt != c.AttemptId):
		return "unclaimed"
	case c.Generation != d.restore:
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
	return d.call(own)
}

// noRedrive returns the refusal of a redrive, or "".
func (d *model) noRedrive(r *modelRecord, c *Command) string {
	switch {
	case strings.Contains(r.spent, c.AttemptId):
		return "attempt_spent"
	case r.credentials != c.CredentialDigest, d.now.Add(d.policy[c.Namespace].Lease) > min(r.until, r.from+Time(c.RedriveForUs)):
		return "uncertain"
	case d.held[c.Namespace] != 0:
		return "held"
	case r.doubted: // the windows here are shorter than the pause
		return "in_flight"
	}
	return ""
}

// settle records an outcome without a claim.
func (d *model) settle(ns, key string, commits bool, digest string) string {
	id := ns + "/" + key
	r, p, column := d.recs[id], d.policy[ns], d.column(ns, key)
	verdict := fmt.Sprint(commits)
	switch {
	case d.held[ns] == 0:
		return "namespace_not_held"
	case r == nil && d.ahead(ns, key):
		return "key_invalid"
	case column == 'P':
		return "in_flight"
	case (column == 'S' || column == 'E') && !d.removable(ns, r) && strings.HasPrefix(r.out, verdict):
		return "stands"
	case (column == 'S' || column == 'E') && !d.removable(ns, r):
		return "already_settled"
	case d.level >= 4 && r != nil && r.state != 'S' && r.redrives > 0 && !commits:
		return "uncertain"
	case r == nil || r.state == 'S':
		r = &modelRecord{created: d.now, ttl: p.TTL, keep: p.Retention, laxLease: p.RerunOnLeaseExpiry, laxExpired: p.RerunOnExpired}
		d.recs[id] = r
	}
	r.lease, r.doubted, r.unbound = 0, false, r.unbound || r.token == 0
	r.state, r.out, r.settled, r.exp = 'S', verdict+digest, d.now, d.now.Add(r.ttl)
	r.gone = r.exp.Add(r.keep)
	d.noteOutcome(r)
	return "settled"
}

// redact returns the answer to a redaction.
func (d *model) redact(ns, key string) string {
	switch column := d.column(ns, key); {
	case column == 'A' || column == 'H':
		return "not_found"
	case column == 'P':
		return "in_flight"
	case column == 'U' || column == 'L' || column == 'D':
		return "uncertain"
	}
	d.recs[ns+"/"+key].encryptionKey = 0
	return "ok"
}

func modelOutcome(c *Command) string {
	verdict := c.Op == fsmpb.Op_OP_COMMIT || c.Verdict == fsmpb.Verdict_VERDICT_COMMITTED
	return fmt.Sprint(verdict, c.OutcomeDigest)
}

// sweep removes or keeps everything that is due.
func (d *model) sweep() (removed, kept int) {
	rise := map[string]Time{}
	for id, r := range d.recs {
		ns, key, _ := strings.Cut(id, "/")
		lax := r.laxExpired && d.policy[ns].RerunOnExpired
		switch column := d.column(ns, key); {
		case column == 'P' || column == 'U' || column == 'D' || column == 'L' && d.leases < r.lease.Add(r.ttl+r.keep):
			continue
		case column != 'L' && d.now < r.gone, r.kept:
			continue
		case column != 'L' && !d.removable(ns, r):
			r.keepForEver()
			kept++
			continue
		case (r.state == 'S' || r.state == 'C' || r.state == 'K') && !lax:
			rise[ns] = max(rise[ns], r.created, modelBorn[key])
		}
		delete(d.recs, id)
		removed++
	}
	for ns, h := range rise {
		d.horizon[ns] = max(d.horizon[ns], h)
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
		short(rerunNone()), short(rerunBoth()),
		short(&fsmpb.PolicyPatch{RerunOnLeaseExpiry: proto.Bool(true), RerunOnExpired: proto.Bool(false), RejectDuplicates: proto.Bool(true)}),
		short(&fsmpb.PolicyPatch{RerunOnLeaseExpiry: proto.Bool(false), RerunOnExpired: proto.Bool(true), RejectDuplicates: proto.Bool(false)}),
	}
	keys := append([]string{key1, "order-00000002"}, slices.Sorted(maps.Keys(modelBorn))...) // a seed must give the same cases

	steps := 0
	t.Cleanup(func() { t.Logf("%d operations of the machine as the model has them", steps) })
	rapid.Check(t, func(rt *rapid.T) {
		g := newRig(t)
		g.now = t0 - t0%minute + minute - 30_000 // the end of a minute is near
		d := &model{
			leases: g.lease(),
			policy: map[string]Policy{}, horizon: map[string]Time{}, held: map[string]Time{},
			recs: map[string]*modelRecord{}, latest: map[string]string{}, needed: map[uint64]Time{},
		}
		d.level = rapid.SampledFrom([]uint32{Level, Level, Level, 6, 3}).Draw(rt, "level")
		if rapid.IntRange(0, 2).Draw(rt, "restored") == 0 { // long ago, while it was empty, and without a hold
			g.m.FenceRestore(0, "", false)
			d.restore, d.last = 1, uint64(time.Hour.Microseconds())
			d.horizon["team"] = 1
		}
		g.must(&Command{Op: fsmpb.Op_OP_LEVEL, Level: d.level})

		setPolicy := func(ns string, patch *fsmpb.PolicyPatch) {
			patch = proto.CloneOf(patch)
			if reruns := patch.GetRerunOnExpired() || patch.GetRerunOnLeaseExpiry(); d.level >= 7 {
				patch.KeepForever = new(!reruns && rapid.IntRange(0, 3).Draw(rt, "keep") > 0)
			}
			g.namespace(ns, patch)
			d.policy[ns], _ = ApplyPatch(d.policy[ns], patch)
			d.now = g.now
		}
		for _, ns := range []string{"default", "team"} {
			d.policy[ns], _ = Preset("strict")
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
			if at, ok := g.m.NextDue(); ok && at > g.now && rapid.IntRange(0, 4).Draw(rt, "edge") == 0 {
				g.now = max(g.now, at-1+Time(rapid.IntRange(0, 2).Draw(rt, "beside")))
			} else {
				g.now += Time(rapid.SampledFrom([]int{0, 1, 999, 2500, 4000, 5000, 9000, 30000}).Draw(rt, "pass"))
			}
			if rapid.IntRange(0, 7).Draw(rt, "lease time lags") == 0 {
				g.leaseLags += min(3000, g.lease()-d.leases)
			}
			d.now, d.leases = g.now, g.lease()

			ns := nsGen.Draw(rt, "ns")
			kind := rapid.IntRange(0, 15).Draw(rt, "kind")
			if kind < len(ops) && ops[kind] == fsmpb.Op_OP_SWEEP {
				kind = 12
			}
			switch kind {
			case 11:
				setPolicy(ns, policies[rapid.IntRange(0, 3).Draw(rt, "policy")])
			case 12:
				res := g.must(sweep(MaxSweep))
				if removed, kept := d.sweep(); res.Removed != removed || res.Kept != kept || res.More {
					rt.Fatalf("sweep = %+v, want %d removed and %d kept as in the model", res, removed, kept)
				}
			case 13:
				if rapid.Bool().Draw(rt, "hold") {
					if g.must(hold(ns)); d.held[ns] == 0 {
						d.held[ns] = g.now
					}
				} else {
					g.must(open(ns))
					d.held[ns] = 0
				}

			case 14:
				key, commits := rapid.SampledFrom(keys).Draw(rt, "key"), rapid.Bool().Draw(rt, "commits")
				verdict := map[bool]fsmpb.Verdict{true: committed, false: failed}[commits]
				c := settle(settlement(key, verdict, "o1"))
				c.Namespace = ns
				want, res := d.settle(ns, key, commits, "o1"), g.do(c)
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
				c := redact(rapid.SampledFrom(keys).Draw(rt, "key"))
				c.Namespace = ns
				want, got := d.redact(ns, c.Key), answerName(g.do(c))
				if got == "repeat" {
					got = "ok"
				}
				if got != want {
					rt.Fatalf("%v: result = %s, want %s as in the model", c, got, want)
				}

			default:
				c := &Command{
					Op:  ops[kind],
					Key: rapid.SampledFrom(keys).Draw(rt, "key"), Namespace: ns,
					AttemptId:     rapid.SampledFrom([]string{"a", "b", "c"}).Draw(rt, "attempt"),
					RequestDigest: rapid.SampledFrom([]string{aHash, aHash, aHash, bHash}).Draw(rt, "request"),
					Operation:     rapid.SampledFrom([]string{"pay", "pay", "pay", "refund"}).Draw(rt, "operation"),
					OutcomeDigest: rapid.SampledFrom([]string{"o1", "o1", "o2"}).Draw(rt, "outcome"), HasResponse: true,
					Verdict:          fsmpb.Verdict(rapid.IntRange(1, 3).Draw(rt, "verdict")),
					CredentialDigest: rapid.SampledFrom([]string{"", "", "", "other"}).Draw(rt, "credentials"),
					Unbound:          rapid.Bool().Draw(rt, "unbound"), Sure: rapid.Bool().Draw(rt, "sure"),
					RedriveForUs: rapid.SampledFrom(windows).Draw(rt, "window"), AllAttempts: rapid.Bool().Draw(rt, "all attempts"),
				}

				if d.level >= EncryptionLevel {
					c.EncryptionKey = rapid.SampledFrom([]uint64{0, keyA, keyB}).Draw(rt, "encryption key")
					c.LacksEncryptionKey = rapid.IntRange(0, 9).Draw(rt, "keyless") == 9
				}
				if c.Op != fsmpb.Op_OP_RESOLVE {
					c.Verdict = 0
				}
				if key, ok := g.m.lookUpFingerprint(ns, "trade:x"); ok && rapid.Bool().Draw(rt, "of trade") {
					c.Key = key
				}
				if d.level >= 6 && c.Op == fsmpb.Op_OP_RESERVE && rapid.IntRange(0, 5).Draw(rt, "abandon") == 5 {
					c.Op, c.Generation = fsmpb.Op_OP_ABANDON, rapid.SampledFrom([]uint64{d.restore, d.restore, 0, d.restore + 1}).Draw(rt, "generation")
				}
				if ops[kind] == fsmpb.Op_OP_RESERVE && rapid.IntRange(0, 3).Draw(rt, "fp") == 0 {
					c.Key, c.Fingerprint = "", "trade:x"
				}
				if r, ok := g.m.Record(ns, c.Key); ok && rapid.IntRange(0, 5).Draw(rt, "stale") > 0 {
					c.Token = r.Token
				}
				if c.Token == 0 {
					c.Token = 77
				}

				local, isLocal := g.m.Replay(c, g.now)
				want := d.call(c)
				res := g.do(c)
				got := strings.TrimSuffix(answerName(res), "+1")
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

			compareModel(rt, d, g.m)
			steps++
		}

		audit(t, g.m)
		b := snapshotOf(t, g.m)
		if !bytes.Equal(b, snapshotOf(t, restored(t, b))) {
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

func compareModel(rt *rapid.T, d *model, m *Machine) {
	if m.LastToken() != d.last || m.recordCount() != len(d.recs) {
		rt.Fatalf("last fencing token = %d, want %d; records = %d, want %d as in the model", m.LastToken(), d.last, m.recordCount(), len(d.recs))
	}

	var needed []EncryptionKey
	for _, id := range []uint64{keyA, keyB} {
		if d.needed[id] > d.now {
			needed = append(needed, EncryptionKey{id, d.needed[id]})
		}
	}
	if got := m.EncryptionKeys(d.now); !slices.Equal(got, needed) {
		rt.Fatalf("needed encryption keys = %v, want %v as in the model", got, needed)
	}

	for ns := range d.policy {
		if sp, _ := m.Namespace(ns); sp.Horizon != d.horizon[ns] {
			rt.Fatalf("namespace %s: horizon = %d, want %d as in the model", ns, sp.Horizon, d.horizon[ns])
		}
	}

	for id, want := range d.recs {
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
			laxLease: r.RerunOnLeaseExpiry, laxExpired: r.RerunOnExpired, gone: r.RetainedUntil, encryptionKey: r.EncryptionKey,
			kept: r.Kept,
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
			rt.Fatalf("record %s: credentials %q, %d spent attempts; want %q and the attempts %q as in the model", id, r.CredentialDigest, len(r.Spent), w.credentials, w.spent)
		}
		got.settled, got.exp, got.ttl, got.keep = w.settled, w.exp, w.ttl, w.keep
		if letter == 'S' {
			got.exp, got.settled = r.ExpiresAt, r.SettledAt
		}
		got.out = w.out
		if letter == 'S' {
			got.out = fmt.Sprint(r.Status == Committed, r.OutcomeDigest)
		}
		if letter == 'C' {
			got.laxLease = w.laxLease
		}

		if got != w {
			rt.Fatalf("record %s differs from the model:\n got %+v\nwant %+v", id, got, w)
		}
	}
}
