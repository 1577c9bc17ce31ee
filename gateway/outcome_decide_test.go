package gateway

import "testing"

func TestDecideSettlement(t *testing.T) {
	plain := &settlePolicy{SoftFailAction: settleRelease}
	lenient := &settlePolicy{SoftFailAction: settleFail, Statuses: []settleStatusRule{{5, settleRelease}, {202, settleRelease}, {502, settleUncertain}}}
	hook := &settlePolicy{Webhook: true}
	strict := &settlePolicy{Success: []jsonCondition{{Pointer: "/paid", Value: "true"}}}
	byHeader := &settlePolicy{ActionHeader: true}
	unbound := namedAction{action: settleRelease, unbound: true}
	anyHook := &settlePolicy{Webhook: true, UnverifiedWebhook: true}
	releasing := &settlePolicy{Statuses: []settleStatusRule{{4, settleRelease}, {403, settleUncertain}, {425, settleUncertain}}}
	bare := settleDecision{action: settleUncertain, bareRefusal: true}
	bareUnbound := settleDecision{action: settleUncertain, bareRefusal: true, unbound: true}
	other := settleDecision{action: settleUncertain, otherAttempt: true}

	for i, c := range []struct {
		rule *settlePolicy
		f    attemptFacts
		want settleDecision
	}{
		{plain, attemptFacts{status: 201}, settleDecision{action: settleCommit}},
		{plain, attemptFacts{status: 422}, settleDecision{action: settleFail}},
		{plain, attemptFacts{status: 429, ownRefusal: true}, settleDecision{action: settleRelease}},
		{plain, attemptFacts{status: 401, ownRefusal: true}, settleDecision{action: settleRelease, unbound: true}},
		{plain, attemptFacts{status: 429}, bare},
		{plain, attemptFacts{status: 401}, bareUnbound},
		{plain, attemptFacts{status: 401, chosen: settleRelease}, settleDecision{action: settleRelease, unbound: true}},
		{plain, attemptFacts{status: 401, chosen: settleUncertain}, settleDecision{action: settleUncertain}},
		{plain, attemptFacts{status: 401, inconclusive: true}, settleDecision{action: settleUncertain}},
		{plain, attemptFacts{status: 401, end: truncated}, settleDecision{action: settleUncertain}},
		{plain, attemptFacts{status: 401, redrive: true}, other},
		{plain, attemptFacts{status: 401, redrive: true, ownRefusal: true}, other},
		{strict, attemptFacts{status: 403}, bareUnbound},
		{releasing, attemptFacts{status: 429}, settleDecision{action: settleRelease}},
		{releasing, attemptFacts{status: 425}, settleDecision{action: settleUncertain}},
		{releasing, attemptFacts{status: 403}, settleDecision{action: settleUncertain, unbound: true}},
		{releasing, attemptFacts{status: 403, ownRefusal: true}, settleDecision{action: settleUncertain}},
		{releasing, attemptFacts{status: 429, redrive: true, replayed: true}, other},
		{releasing, attemptFacts{status: 401, reported: settleRelease}, settleDecision{action: settleRelease, unbound: true}},
		{hook, attemptFacts{status: 401}, bareUnbound},
		{hook, attemptFacts{status: 429, ownRefusal: true}, settleDecision{action: settleRelease}},
		{anyHook, attemptFacts{status: 401}, settleDecision{action: settleRelease, unbound: true}},
		{anyHook, attemptFacts{status: 403}, bareUnbound},
		{anyHook, attemptFacts{status: 429}, bare},
		{plain, attemptFacts{status: 307, slashRedirect: true}, settleDecision{action: settleRelease, unbound: true}},
		{plain, attemptFacts{status: 500}, settleDecision{action: settleUncertain}},
		{plain, attemptFacts{status: 500, chosen: settleFail}, settleDecision{action: settleFail}},
		{plain, attemptFacts{status: 200, softFailed: true}, settleDecision{action: settleRelease}},
		{plain, attemptFacts{status: 200, unreadable: true}, settleDecision{action: settleUncertain}},
		{plain, attemptFacts{status: 200, inconclusive: true}, settleDecision{action: settleUncertain}},
		{plain, attemptFacts{end: notSent}, settleDecision{action: settleRelease}},
		{plain, attemptFacts{end: blockedByInnerGuard}, settleDecision{action: settleRelease, unbound: true}},
		{plain, attemptFacts{end: panicked}, settleDecision{action: settleUncertain}},
		{plain, attemptFacts{end: panicked, reported: settleRelease}, settleDecision{action: settleRelease}},
		{plain, attemptFacts{end: panicked, reported: settleFail}, settleDecision{action: settleFail}},
		{plain, attemptFacts{end: notExclusive}, settleDecision{action: settleRelease, unbound: true}},
		{plain, attemptFacts{end: notExclusive, tookOver: true}, other},
		{plain, attemptFacts{status: 429, ownRefusal: true, reported: settleUncertain}, other},
		{plain, attemptFacts{status: 401, chosen: settleFail}, settleDecision{action: settleFail}},
		{lenient, attemptFacts{status: 503}, settleDecision{action: settleRelease}},
		{lenient, attemptFacts{status: 502}, settleDecision{action: settleUncertain}},
		{lenient, attemptFacts{status: 202, softFailed: true}, settleDecision{action: settleRelease}},
		{lenient, attemptFacts{end: noResponse, status: 503}, settleDecision{action: settleUncertain}},
		{lenient, attemptFacts{end: truncated, status: 200, chosen: settleCommit}, settleDecision{action: settleUncertain}},
		{strict, attemptFacts{status: 200}, settleDecision{action: settleCommit}},
		{strict, attemptFacts{status: 303}, settleDecision{action: settleUncertain}},
		{byHeader, attemptFacts{status: 500, named: namedAction{action: settleCommit}}, settleDecision{action: settleCommit}},
		{byHeader, attemptFacts{status: 200, named: namedAction{action: settleFail}}, settleDecision{action: settleFail}},
		{byHeader, attemptFacts{status: 302, named: namedAction{action: settleRelease}}, settleDecision{action: settleRelease}},
		{byHeader, attemptFacts{status: 200, named: namedAction{action: settleUncertain}}, settleDecision{action: settleUncertain}},
		{byHeader, attemptFacts{status: 422, named: unbound}, settleDecision{action: settleRelease, unbound: true}},
		{byHeader, attemptFacts{status: 422, named: unbound, reported: settleUncertain}, other},
		{byHeader, attemptFacts{status: 200}, settleDecision{action: settleUncertain}},
		{byHeader, attemptFacts{status: 401}, settleDecision{action: settleUncertain}},
		{byHeader, attemptFacts{status: 307, slashRedirect: true}, settleDecision{action: settleUncertain}},
		{byHeader, attemptFacts{status: 200, chosen: settleFail}, settleDecision{action: settleFail}},
		{byHeader, attemptFacts{end: truncated, status: 200, named: unbound}, settleDecision{action: settleUncertain}},
		{byHeader, attemptFacts{end: notSent}, settleDecision{action: settleRelease}},
		{hook, attemptFacts{status: 422}, settleDecision{action: settleUncertain}},
		{hook, attemptFacts{status: 307, slashRedirect: true}, settleDecision{action: settleUncertain}},
		{plain, attemptFacts{redrive: true, status: 201}, settleDecision{action: settleCommit}},
		{plain, attemptFacts{redrive: true, status: 302}, other},
		{plain, attemptFacts{redrive: true, status: 402}, other},
		{plain, attemptFacts{redrive: true, status: 402, replayed: true}, settleDecision{action: settleFail, allAttempts: true}},
		{plain, attemptFacts{redrive: true, status: 500}, settleDecision{action: settleUncertain}},
		{plain, attemptFacts{redrive: true, status: 500, chosen: settleFail, replayed: true}, other},
		{plain, attemptFacts{redrive: true, status: 429}, other},
		{plain, attemptFacts{redrive: true, status: 429, replayed: true}, other},
		{lenient, attemptFacts{redrive: true, status: 202}, other},
		{plain, attemptFacts{redrive: true, end: notSent}, other},
		{plain, attemptFacts{redrive: true, status: 200, softFailed: true, chosen: settleCommit}, other},
	} {
		if got := c.rule.decideSettlement(c.f); got != c.want {
			t.Errorf("row %d: the action for %+v is %s (%+v), want %s (%+v)",
				i, c.f, got.action, got, c.want.action, c.want)
		}
	}
}
