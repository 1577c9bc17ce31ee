package gateway

import (
	"testing"

	"github.com/onced/onced/internal/webhook"
)

func TestDecideSettlement(t *testing.T) {
	plain := &Rule{SoftFailAction: Release}
	lenient := &Rule{SoftFailAction: Fail, Statuses: []StatusRule{{5, Release}, {202, Release}, {502, Uncertain}}}
	hook := &Rule{webhookVerifier: &webhook.Verifier{Sender: webhook.Find("stripe-webhook")}}
	strict := &Rule{Success: []Match{{Pointer: "/paid", Value: "true"}}}
	byHeader := &Rule{ActionHeader: true}
	unbound := namedAction{action: Release, unbound: true}
	anyHook := &Rule{webhookVerifier: &webhook.Verifier{Sender: webhook.Find(webhook.AnySender)}}
	releasing := &Rule{Statuses: []StatusRule{{4, Release}, {403, Uncertain}, {425, Uncertain}}}
	bare := settleDecision{action: Uncertain, bareRefusal: true}
	bareUnbound := settleDecision{action: Uncertain, bareRefusal: true, unbound: true}
	other := settleDecision{action: Uncertain, otherAttempt: true}

	for i, c := range []struct {
		rule *Rule
		f    attemptFacts
		want settleDecision
	}{
		{plain, attemptFacts{status: 201}, settleDecision{action: Commit}},
		{plain, attemptFacts{status: 422}, settleDecision{action: Fail}},
		{plain, attemptFacts{status: 429, ownRefusal: true}, settleDecision{action: Release}},
		{plain, attemptFacts{status: 401, ownRefusal: true}, settleDecision{action: Release, unbound: true}},
		{plain, attemptFacts{status: 429}, bare},
		{plain, attemptFacts{status: 401}, bareUnbound},
		{plain, attemptFacts{status: 401, chosen: Release}, settleDecision{action: Release, unbound: true}},
		{plain, attemptFacts{status: 401, chosen: Uncertain}, settleDecision{action: Uncertain}},
		{plain, attemptFacts{status: 401, inconclusive: true}, settleDecision{action: Uncertain}},
		{plain, attemptFacts{status: 401, end: truncated}, settleDecision{action: Uncertain}},
		{plain, attemptFacts{status: 401, redrive: true}, other},
		{plain, attemptFacts{status: 401, redrive: true, ownRefusal: true}, other},
		{strict, attemptFacts{status: 403}, bareUnbound},
		{releasing, attemptFacts{status: 429}, settleDecision{action: Release}},
		{releasing, attemptFacts{status: 425}, settleDecision{action: Uncertain}},
		{releasing, attemptFacts{status: 403}, settleDecision{action: Uncertain, unbound: true}},
		{releasing, attemptFacts{status: 403, ownRefusal: true}, settleDecision{action: Uncertain}},
		{releasing, attemptFacts{status: 429, redrive: true, replayed: true}, other},
		{releasing, attemptFacts{status: 401, reported: Release}, settleDecision{action: Release, unbound: true}},
		{hook, attemptFacts{status: 401}, bareUnbound},
		{hook, attemptFacts{status: 429, ownRefusal: true}, settleDecision{action: Release}},
		{anyHook, attemptFacts{status: 401}, settleDecision{action: Release, unbound: true}},
		{anyHook, attemptFacts{status: 403}, bareUnbound},
		{anyHook, attemptFacts{status: 429}, bare},
		{plain, attemptFacts{status: 307, slashRedirect: true}, settleDecision{action: Release, unbound: true}},
		{plain, attemptFacts{status: 500}, settleDecision{action: Uncertain}},
		{plain, attemptFacts{status: 500, chosen: Fail}, settleDecision{action: Fail}},
		{plain, attemptFacts{status: 200, softFailed: true}, settleDecision{action: Release}},
		{plain, attemptFacts{status: 200, unreadable: true}, settleDecision{action: Uncertain}},
		{plain, attemptFacts{status: 200, inconclusive: true}, settleDecision{action: Uncertain}},
		{plain, attemptFacts{end: notSent}, settleDecision{action: Release}},
		{plain, attemptFacts{end: blockedByInnerGuard}, settleDecision{action: Release, unbound: true}},
		{plain, attemptFacts{end: panicked}, settleDecision{action: Uncertain}},
		{plain, attemptFacts{end: panicked, reported: Release}, settleDecision{action: Release}},
		{plain, attemptFacts{end: panicked, reported: Fail}, settleDecision{action: Fail}},
		{plain, attemptFacts{end: notExclusive}, settleDecision{action: Release, unbound: true}},
		{plain, attemptFacts{end: notExclusive, tookOver: true}, other},
		{plain, attemptFacts{status: 429, ownRefusal: true, reported: Uncertain}, other},
		{plain, attemptFacts{status: 401, chosen: Fail}, settleDecision{action: Fail}},
		{lenient, attemptFacts{status: 503}, settleDecision{action: Release}},
		{lenient, attemptFacts{status: 502}, settleDecision{action: Uncertain}},
		{lenient, attemptFacts{status: 202, softFailed: true}, settleDecision{action: Release}},
		{lenient, attemptFacts{end: noResponse, status: 503}, settleDecision{action: Uncertain}},
		{lenient, attemptFacts{end: truncated, status: 200, chosen: Commit}, settleDecision{action: Uncertain}},
		{strict, attemptFacts{status: 200}, settleDecision{action: Commit}},
		{strict, attemptFacts{status: 303}, settleDecision{action: Uncertain}},
		{byHeader, attemptFacts{status: 500, named: namedAction{action: Commit}}, settleDecision{action: Commit}},
		{byHeader, attemptFacts{status: 200, named: namedAction{action: Fail}}, settleDecision{action: Fail}},
		{byHeader, attemptFacts{status: 302, named: namedAction{action: Release}}, settleDecision{action: Release}},
		{byHeader, attemptFacts{status: 200, named: namedAction{action: Uncertain}}, settleDecision{action: Uncertain}},
		{byHeader, attemptFacts{status: 422, named: unbound}, settleDecision{action: Release, unbound: true}},
		{byHeader, attemptFacts{status: 422, named: unbound, reported: Uncertain}, other},
		{byHeader, attemptFacts{status: 200}, settleDecision{action: Uncertain}},
		{byHeader, attemptFacts{status: 401}, settleDecision{action: Uncertain}},
		{byHeader, attemptFacts{status: 307, slashRedirect: true}, settleDecision{action: Uncertain}},
		{byHeader, attemptFacts{status: 200, chosen: Fail}, settleDecision{action: Fail}},
		{byHeader, attemptFacts{end: truncated, status: 200, named: unbound}, settleDecision{action: Uncertain}},
		{byHeader, attemptFacts{end: notSent}, settleDecision{action: Release}},
		{hook, attemptFacts{status: 422}, settleDecision{action: Uncertain}},
		{hook, attemptFacts{status: 307, slashRedirect: true}, settleDecision{action: Uncertain}},
		{plain, attemptFacts{redrive: true, status: 201}, settleDecision{action: Commit}},
		{plain, attemptFacts{redrive: true, status: 302}, other},
		{plain, attemptFacts{redrive: true, status: 402}, other},
		{plain, attemptFacts{redrive: true, status: 402, replayed: true}, settleDecision{action: Fail, allAttempts: true}},
		{plain, attemptFacts{redrive: true, status: 500}, settleDecision{action: Uncertain}},
		{plain, attemptFacts{redrive: true, status: 500, chosen: Fail, replayed: true}, other},
		{plain, attemptFacts{redrive: true, status: 429}, other},
		{plain, attemptFacts{redrive: true, status: 429, replayed: true}, other},
		{lenient, attemptFacts{redrive: true, status: 202}, other},
		{plain, attemptFacts{redrive: true, end: notSent}, other},
		{plain, attemptFacts{redrive: true, status: 200, softFailed: true, chosen: Commit}, other},
	} {
		if got := c.rule.decideSettlement(c.f); got != c.want {
			t.Errorf("row %d: the action for %+v is %s (%+v), want %s (%+v)",
				i, c.f, got.action, got, c.want.action, c.want)
		}
	}
}
