package gateway

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

const longestRedrive = 30 * 24 * time.Hour

// completeRedrive checks the redrive settings of a rule, and fills in defaults.
func (r *Rule) completeRedrive() error {
	if r.RedriveFor == 0 {
		return nil
	}
	h := http.CanonicalHeaderKey(cmp.Or(r.EffectHeader, "Idempotency-Key"))
	r.EffectHeader = h
	switch {
	case r.RedriveFor < time.Second || r.RedriveFor > longestRedrive:
		return fmt.Errorf("redrive-for: %s is not from 1s to 720h", r.RedriveFor)
	case !idem.IsHeaderName(h) || needed[h] || neverKept[h]:
		return fmt.Errorf("effect-header: %q cannot carry the effect id: use a header such as Idempotency-Key or X-Effect-Id", h)
	case r.Upstream == nil && r.all():
		return errors.New("redrive-for: name the path whose handler passes the effect id to each of its effects; any other handler would run twice")
	case slices.ContainsFunc(r.Statuses, func(s StatusRule) bool { return s.Action == Release && (s.Status == 5 || s.Status >= 500) }):
		return errors.New("redrive-for: a status rule releases the key after a 5xx, so the next attempt would get a new effect id and could run twice: remove that rule")
	case r.Probe != nil && r.Probe.URL != "" && (h == "Idempotency-Key" || slices.Contains(r.Keys, KeySource{FromHeader, h})):
		return errors.New("effect-header: the probe asks by the caller's key, which the effect id would replace: name another header, such as X-Effect-Id")
	}
	return nil
}

// warnRedrive logs what an operator must know about a rule that redrives. by says how
// its callers are identified.
func (g *Guard) warnRedrive(r *Rule, by Caller) {
	if r.RedriveFor == 0 {
		return
	}
	if lease := r.Timeout + leaseMargin; r.RedriveFor <= lease {
		g.warnOnce(r, "redrive-for is not longer than the lease, so nothing is redriven: raise it, or lower upstream-timeout", "redrive-for", r.RedriveFor, "lease", lease)
	}
	if by.Kind == CallerNone {
		g.warnOnce(r, "with caller none, a retry with other credentials is redriven too: all callers must use one account at the receiver, or an effect can run twice")
	}
}

// sendEffectID puts the id into the headers for the service, in place of whatever the
// caller has sent under that name. Without an id only the caller's key stays.
func (r *Rule) sendEffectID(h http.Header, id string) {
	isKey := r.EffectHeader == "Idempotency-Key" || slices.Contains(r.Keys, KeySource{FromHeader, r.EffectHeader})
	if r.RedriveFor == 0 || id == "" && isKey {
		return
	}
	maps.DeleteFunc(h, func(name string, _ []string) bool { return sameHeader(name, r.EffectHeader) })
	if id != "" {
		h.Set(r.EffectHeader, id)
	}
}

// redriven corrects the outcome of a run that has asked for redrives; err is what settle
// has returned. The "no" of a redrive says nothing about the attempts before it, unless
// the receiver has replayed it from its own record.
func (u *run) redriven(err error) error {
	a := u.handling.attempt
	if a.EffectID == "" {
		u.g.warnOnce(u.rule, "uncertain keys are not redriven until the cluster is at feature level 3: upgrade all nodes, then run onced upgrade finish")
		return err
	}
	switch class := u.rec.status / 100; {
	case a.Redrives == 0, u.outcome == Uncertain:
	case u.outcome == Commit && class == 2 && !u.softFailed():
	case u.outcome == Fail && class == 4 && strings.EqualFold(u.rec.sent.Get("Idempotent-Replayed"), "true"):
		err = client.AllAttempts(err)
	case u.problem != nil:
		u.outcome, err = Uncertain, fmt.Errorf("a redrive was not sent: %w", u.flight.Failed)
		u.status, u.problem = http.StatusBadGateway, &idem.Error{Code: idem.CodeUncertain, Detail: "the upstream cannot be reached, and an earlier attempt may have had its effect"}
	default:
		u.outcome, err = Uncertain, fmt.Errorf("the answer to a redrive was %d, which says nothing about earlier attempts", u.rec.status)
	}
	// The cluster grants the next redrive after this pause, if its lease ends in the window.
	if pause := min(time.Second<<min(a.Redrives, 6), time.Minute); u.outcome == Uncertain && time.Until(a.RedriveUntil) > pause+u.call.Lease {
		u.invite(pause)
	}
	return err
}

// besideAnother corrects the result of a call that had no effect itself, while another
// attempt with its id may have had one: a redrive that was granted too late to start, or a
// first attempt whose release came after a redrive.
func (u *run) besideAnother(err error) error {
	if _, doubt := err.(*client.UncertainError); !doubt || u.ran && u.outcome != Release {
		return err
	}
	again := &idem.Error{Code: idem.CodeUncertain, Detail: "another attempt may have had its effect: send the same request again for its outcome", RetryAfter: time.Second}
	if u.ran {
		u.outcome = Uncertain
		u.invite(again.RetryAfter)
	}
	if u.problem != nil {
		u.status, u.problem = http.StatusBadGateway, again
	}
	return again
}

func (u *run) softFailed() bool {
	failed, _ := u.rule.softFailed(&u.rec.captured)
	return failed
}

// invite tells the caller that a retry after the pause can settle its key.
func (u *run) invite(pause time.Duration) {
	u.redrivable = true
	if u.problem != nil {
		u.problem.Detail, u.problem.RetryAfter = "the request may have had its effect: send the same request again for its outcome", pause
	} else if u.rec.head != nil && u.rec.head.Get("Retry-After") == "" {
		u.rec.head.Set("Retry-After", strconv.Itoa(int(pause.Seconds())))
	}
}
