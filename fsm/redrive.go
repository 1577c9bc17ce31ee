package fsm

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// A redrive grants an uncertain key again. That is safe only because every attempt
// sends one id to a receiver that runs an id once, and only while the receiver
// remembers it. The numbers of the rules are those of docs/keys/redrive.md.

// Effect is what the attempts of a claim with redriveFor share. It is immutable.
type Effect struct {
	ID         string // what the receiver deduplicates by
	From       Time   // the first attempt's claim
	Until      Time   // the end of the window
	Redrives   uint32 // attempts after the first
	Generation uint64 // of the cluster that made the id
}

// The pause between a doubt and the next redrive doubles, within these limits.
const (
	firstRedrivePause   = time.Second
	longestRedrivePause = time.Minute
)

// isRedriven reports whether an earlier attempt had the same effect id.
func (r *Record) isRedriven() bool { return r.Effect != nil && r.Effect.Redrives > 0 }

func redriveWindow(c *Command) time.Duration {
	return Duration(min(c.RedriveForUs, Micros(idem.MaxRedriveFor)))
}

// redriveWindowEnd returns the end of the window for c. The shorter one wins (rule 3).
func (e *Effect) redriveWindowEnd(c *Command) Time { return min(e.Until, e.From.Add(redriveWindow(c))) }

// redriveOrRefuseUncertainKey decides a reserve of an uncertain key, if either attempt has redriveFor.
func (m *Machine) redriveOrRefuseUncertainKey(nsc *namespaceWithCounts, r *Record, c *Command, key string) Result {
	if r.isSpentAttempt(c.AttemptId) {
		return refuseSpentAttempt(r)
	}
	if why := m.whyNoRedrive(nsc.ns, r, c, m.Moment()); why != "" {
		return refuseWithRecord(idem.CodeUncertain,
			"nobody knows whether the work was done, and it is not redriven: "+why+
				"; the holder or an operator settles the key", r)
	}
	if nsc.ns.Held() {
		return refuseHeldNamespace(nsc.ns, r)
	}
	if pause := redrivePauseLeft(r, m.lease); pause > 0 {
		res := refuseWithRecord(idem.CodeInFlight, "the last attempt ended in doubt; a retry after a pause redrives it", r)
		res.RetryAfter = pause
		return res
	}
	return m.grantClaim(nsc, r, c, key, "lapsed")
}

// whyNoRedrive says why c must not redrive the uncertain r, or returns "".
func (m *Machine) whyNoRedrive(ns *Namespace, r *Record, c *Command, now Moment) string {
	switch e := r.Effect; {
	case e == nil: // rule 1
		return "the earlier attempt had no redriveFor"
	case c.RedriveForUs <= 0: // rule 1
		return "this attempt has no redriveFor"
	case r.CredentialDigest != c.CredentialDigest: // rule 2
		return "the earlier attempt had other credentials"
	case e.Generation != m.generation: // rule 8
		return "it was claimed before the cluster was restored"
	case now.Time.Add(leaseForCommand(c, &ns.Policy)) > e.redriveWindowEnd(c): // rules 3 and 4
		return "a new lease would end after the window, which is open until " + idem.Timestamp(e.redriveWindowEnd(c).Std())
	case leaseEndInLogTime(r, now) > e.redriveWindowEnd(c): // rule 4
		return "the lease of the earlier attempt ends after the window"
	}
	return ""
}

// leaseEndInLogTime returns the log time at which the lease of r ends, or now if it is over.
func leaseEndInLogTime(r *Record, now Moment) Time { return now.Time.Add(leaseLeftAt(r, now.Lease)) }

// redrivePauseLeft returns how long a redrive of r must still wait.
func redrivePauseLeft(r *Record, now LeaseTime) time.Duration {
	if !r.Doubted() {
		return 0
	}
	pause := min(firstRedrivePause<<min(r.Effect.Redrives, 6), longestRedrivePause)
	return max(0, r.DoubtedLease.Add(pause).Sub(now))
}

// RedrivePause returns how long the reserve c must wait before it redrives r. It
// returns 0 if waiting would change nothing.
func (m *Machine) RedrivePause(r *Record, c *Command, now LeaseTime) time.Duration {
	nsc, ok := m.namespaces[r.Namespace]
	if !ok || nsc.ns.Held() || !r.Doubted() || m.whyNoRedrive(nsc.ns, r, c, m.Moment()) != "" {
		return 0
	}
	return redrivePauseLeft(r, now)
}

// keepsEffectIDAfterRelease reports whether the holder of r has released it, and its effect may go to
// the next claim (rule 5). The release may have been wrong: an SDK's own repeat can be
// rejected after the first request has run.
func (m *Machine) keepsEffectIDAfterRelease(r *Record) bool {
	return m.Level() >= keptEffectLevel && r.Status == Released && !r.NotApplied && r.Effect != nil
}

// inheritsEffectID reports whether the reserve c gets the effect of old, which may be nil,
// without being a redrive (rule 5). Credentials and Unbound do not count: the retry after a 403
// has a new API token. A released record under a former name never gets here, because
// findUnderCurrentOrFormerKey skips it: two callers could share its id.
func (m *Machine) inheritsEffectID(ns *Namespace, old *Record, c *Command) bool {
	return old != nil && m.keepsEffectIDAfterRelease(old) &&
		old.Operation == c.Operation &&
		old.RequestDigest == c.RequestDigest &&
		old.Effect.Generation == m.generation &&
		m.now.Add(leaseForCommand(c, &ns.Policy)) <= old.Effect.redriveWindowEnd(c)
}

// assignEffectID gives r, the new claim of a reserve with redriveFor, its effect: that of old
// in a redrive or after a release, and otherwise a new one (rule 5). r must have its token.
func (m *Machine) assignEffectID(ns *Namespace, r, old *Record, c *Command) {
	r.RerunOnLeaseExpiry = false
	redrive := old != nil && old.Status == Pending
	if !redrive && !m.inheritsEffectID(ns, old, c) {
		sum := sha256.Sum256(binary.BigEndian.AppendUint64([]byte(m.clusterID), r.Token))
		r.Effect = &Effect{
			ID:         hex.EncodeToString(sum[:16]),
			From:       m.now,
			Until:      m.now.Add(redriveWindow(c)),
			Generation: m.generation,
		}
		return
	}
	e := *old.Effect
	e.Until = e.redriveWindowEnd(c)
	r.Effect = &e
	if !redrive {
		return
	}
	e.Redrives++
	// The earlier request may be under way for as long as its lease (rule 4).
	r.LeaseEnd, r.LeaseExpiresAt = max(r.LeaseEnd, old.LeaseEnd), max(r.LeaseExpiresAt, old.LeaseExpiresAt)
	m.addAuditEntry(&Command{Namespace: r.Namespace, Key: r.Key, CorrelationId: c.CorrelationId}, "redrive", attemptNumberText(r))
}

// capLeaseToRedriveWindow cuts a lease of d, from now, to what a redrive may have (rule 4).
func (m *Machine) capLeaseToRedriveWindow(r *Record, d time.Duration) time.Duration {
	if !r.isRedriven() {
		return d
	}
	return min(d, max(0, r.Effect.Until.Sub(m.now)))
}

// isRedriveWindowOver reports whether r is a redrive whose lease is not renewed any more.
func (m *Machine) isRedriveWindowOver(r *Record) bool {
	return r.isRedriven() && m.now >= r.Effect.Until
}

func refuseRenewalAfterRedriveWindow(r *Record) Result {
	return refuseWithRecord(idem.CodeUncertain, "the window for redrives is over, so the lease is not renewed: "+
		"send nothing more, and settle the key if you know the outcome", r)
}

// checkVerdictCoversAllAttempts returns a refusal and true for a release, failure or not_applied
// that does not cover every attempt with the effect id (rule 6).
func checkVerdictCoversAllAttempts(r *Record, c *Command, verdict Status) (Result, bool) {
	var why string
	switch {
	case c.Op == fsmpb.Op_OP_RELEASE && r.isRedriven():
		why = "a redrive cannot release the key, because an earlier attempt may have run: send doubt"
	case c.AllAttempts:
	case verdict == Failed && r.isRedriven():
		why = "an earlier attempt may have succeeded: add allAttempts if the failure holds for every attempt with this effectId"
	case verdict == Released && c.Op == fsmpb.Op_OP_RESOLVE && r.Effect != nil:
		why = "the receiver knows this work by its effectId, not by the key: " +
			"add allAttempts if no attempt with that id has run or will"
	}
	return refuseWithRecord(idem.CodeUncertain, why, r), why != ""
}

// Redrivable reports whether r is uncertain, and its window is open for a retry.
func (m *Machine) Redrivable(r *Record, now Moment) bool {
	return r.Effect != nil && isUncertainInRedriveWindow(m.Namespace, m.generation, r, now)
}

// Redrivable is like Machine.Redrivable, with the namespaces of the view.
func (v *View) Redrivable(r *Record, now Moment) bool {
	return r.Effect != nil && isUncertainInRedriveWindow(v.Namespace, v.header.Generation, r, now)
}

func isUncertainInRedriveWindow(namespace func(string) (*Namespace, bool), generation uint64, r *Record, now Moment) bool {
	ns, ok := namespace(r.Namespace)
	return ok && !ns.Held() && r.UncertainAt(now.Lease) &&
		r.Effect.Generation == generation && leaseEndInLogTime(r, now) < r.Effect.Until
}
