package settle

import "testing"

func TestDecideSettlement(t *testing.T) {
	plain := &Policy{SoftFailAction: Release}
	lenient := &Policy{SoftFailAction: Fail, Statuses: []StatusRule{{5, Release}, {202, Release}, {502, Uncertain}}}
	hook := &Policy{Webhook: true}
	strict := &Policy{Success: []Condition{{Pointer: "/paid", Value: "true"}}}
	byHeader := &Policy{ActionHeader: true}
	unbound := namedAction{action: Release, unbound: true}
	anyHook := &Policy{Webhook: true, UnverifiedWebhook: true}
	releasing := &Policy{Statuses: []StatusRule{{4, Release}, {403, Uncertain}, {425, Uncertain}}}
	bare := Decision{Action: Uncertain, BareRefusal: true}
	bareUnbound := Decision{Action: Uncertain, BareRefusal: true, Unbound: true}
	other := Decision{Action: Uncertain, OtherAttempt: true}

	for i, c := range []struct {
		rule *Policy
		f    Facts
		want Decision
	}{
		{plain, Facts{Status: 201}, Decision{Action: Commit}},
		{plain, Facts{Status: 422}, Decision{Action: Fail}},
		{plain, Facts{Status: 429, ownRefusal: true}, Decision{Action: Release}},
		{plain, Facts{Status: 401, ownRefusal: true}, Decision{Action: Release, Unbound: true}},
		{plain, Facts{Status: 429}, bare},
		{plain, Facts{Status: 401}, bareUnbound},
		{plain, Facts{Status: 401, Chosen: Release}, Decision{Action: Release, Unbound: true}},
		{plain, Facts{Status: 401, Chosen: Uncertain}, Decision{Action: Uncertain}},
		{plain, Facts{Status: 401, Inconclusive: true}, Decision{Action: Uncertain}},
		{plain, Facts{Status: 401, End: Truncated}, Decision{Action: Uncertain}},
		{plain, Facts{Status: 401, Redrive: true}, other},
		{plain, Facts{Status: 401, Redrive: true, ownRefusal: true}, other},
		{strict, Facts{Status: 403}, bareUnbound},
		{releasing, Facts{Status: 429}, Decision{Action: Release}},
		{releasing, Facts{Status: 425}, Decision{Action: Uncertain}},
		{releasing, Facts{Status: 403}, Decision{Action: Uncertain, Unbound: true}},
		{releasing, Facts{Status: 403, ownRefusal: true}, Decision{Action: Uncertain}},
		{releasing, Facts{Status: 429, Redrive: true, replayed: true}, other},
		{releasing, Facts{Status: 401, Reported: Release}, Decision{Action: Release, Unbound: true}},
		{hook, Facts{Status: 401}, bareUnbound},
		{hook, Facts{Status: 429, ownRefusal: true}, Decision{Action: Release}},
		{anyHook, Facts{Status: 401}, Decision{Action: Release, Unbound: true}},
		{anyHook, Facts{Status: 403}, bareUnbound},
		{anyHook, Facts{Status: 429}, bare},
		{plain, Facts{Status: 307, SlashRedirect: true}, Decision{Action: Release, Unbound: true}},
		{plain, Facts{Status: 500}, Decision{Action: Uncertain}},
		{plain, Facts{Status: 500, Chosen: Fail}, Decision{Action: Fail}},
		{plain, Facts{Status: 200, SoftFailed: true}, Decision{Action: Release}},
		{plain, Facts{Status: 200, Unreadable: true}, Decision{Action: Uncertain}},
		{plain, Facts{Status: 200, Inconclusive: true}, Decision{Action: Uncertain}},
		{plain, Facts{End: NotSent}, Decision{Action: Release}},
		{plain, Facts{End: BlockedByInnerGuard}, Decision{Action: Release, Unbound: true}},
		{plain, Facts{End: Panicked}, Decision{Action: Uncertain}},
		{plain, Facts{End: Panicked, Reported: Release}, Decision{Action: Release}},
		{plain, Facts{End: Panicked, Reported: Fail}, Decision{Action: Fail}},
		{plain, Facts{End: NotExclusive}, Decision{Action: Release, Unbound: true}},
		{plain, Facts{End: NotExclusive, TookOver: true}, other},
		{plain, Facts{Status: 429, ownRefusal: true, Reported: Uncertain}, other},
		{plain, Facts{Status: 401, Chosen: Fail}, Decision{Action: Fail}},
		{lenient, Facts{Status: 503}, Decision{Action: Release}},
		{lenient, Facts{Status: 502}, Decision{Action: Uncertain}},
		{lenient, Facts{Status: 202, SoftFailed: true}, Decision{Action: Release}},
		{lenient, Facts{End: NoResponse, Status: 503}, Decision{Action: Uncertain}},
		{lenient, Facts{End: Truncated, Status: 200, Chosen: Commit}, Decision{Action: Uncertain}},
		{strict, Facts{Status: 200}, Decision{Action: Commit}},
		{strict, Facts{Status: 303}, Decision{Action: Uncertain}},
		{byHeader, Facts{Status: 500, named: namedAction{action: Commit}}, Decision{Action: Commit}},
		{byHeader, Facts{Status: 200, named: namedAction{action: Fail}}, Decision{Action: Fail}},
		{byHeader, Facts{Status: 302, named: namedAction{action: Release}}, Decision{Action: Release}},
		{byHeader, Facts{Status: 200, named: namedAction{action: Uncertain}}, Decision{Action: Uncertain}},
		{byHeader, Facts{Status: 422, named: unbound}, Decision{Action: Release, Unbound: true}},
		{byHeader, Facts{Status: 422, named: unbound, Reported: Uncertain}, other},
		{byHeader, Facts{Status: 200}, Decision{Action: Uncertain}},
		{byHeader, Facts{Status: 401}, Decision{Action: Uncertain}},
		{byHeader, Facts{Status: 307, SlashRedirect: true}, Decision{Action: Uncertain}},
		{byHeader, Facts{Status: 200, Chosen: Fail}, Decision{Action: Fail}},
		{byHeader, Facts{End: Truncated, Status: 200, named: unbound}, Decision{Action: Uncertain}},
		{byHeader, Facts{End: NotSent}, Decision{Action: Release}},
		{hook, Facts{Status: 422}, Decision{Action: Uncertain}},
		{hook, Facts{Status: 307, SlashRedirect: true}, Decision{Action: Uncertain}},
		{plain, Facts{Redrive: true, Status: 201}, Decision{Action: Commit}},
		{plain, Facts{Redrive: true, Status: 302}, other},
		{plain, Facts{Redrive: true, Status: 402}, other},
		{plain, Facts{Redrive: true, Status: 402, replayed: true}, Decision{Action: Fail, AllAttempts: true}},
		{plain, Facts{Redrive: true, Status: 500}, Decision{Action: Uncertain}},
		{plain, Facts{Redrive: true, Status: 500, Chosen: Fail, replayed: true}, other},
		{plain, Facts{Redrive: true, Status: 429}, other},
		{plain, Facts{Redrive: true, Status: 429, replayed: true}, other},
		{lenient, Facts{Redrive: true, Status: 202}, other},
		{plain, Facts{Redrive: true, End: NotSent}, other},
		{plain, Facts{Redrive: true, Status: 200, SoftFailed: true, Chosen: Commit}, other},
	} {
		if got := c.rule.Decide(c.f); got != c.want {
			t.Errorf("row %d: the action for %+v is %s (%+v), want %s (%+v)",
				i, c.f, got.Action, got, c.want.Action, c.want)
		}
	}
}
