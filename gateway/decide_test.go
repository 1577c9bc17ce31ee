package gateway

import (
	"testing"

	"github.com/onced/onced/internal/webhook"
)

func TestDecide_Rows(t *testing.T) {
	plain := &Rule{SoftFailAction: Release}
	lenient := &Rule{SoftFailAction: Fail, Statuses: []StatusRule{{5, Release}, {202, Release}, {502, Uncertain}}}
	hook := &Rule{sender: &webhook.Verifier{}}
	other := decision{action: Uncertain, otherAttempt: true}
	for i, c := range []struct {
		rule *Rule
		f    facts
		want decision
	}{
		{plain, facts{status: 201}, decision{action: Commit}},
		{plain, facts{status: 422}, decision{action: Fail}},
		{plain, facts{status: 429}, decision{action: Release}},
		{plain, facts{status: 401}, decision{action: Release, unbound: true}},
		{plain, facts{status: 307, slashRedirect: true}, decision{action: Release, unbound: true}},
		{plain, facts{status: 500}, decision{action: Uncertain}},
		{plain, facts{status: 500, chosen: Fail}, decision{action: Fail}},
		{plain, facts{status: 200, softFailed: true}, decision{action: Release}},
		{plain, facts{status: 200, unreadable: true}, decision{action: Uncertain}},
		{plain, facts{status: 200, inconclusive: true}, decision{action: Uncertain}},
		{plain, facts{end: notSent}, decision{action: Release}},
		{plain, facts{end: blocked}, decision{action: Release, unbound: true}},
		{plain, facts{end: panicked}, decision{action: Uncertain}},
		{plain, facts{end: panicked, reported: Release}, decision{action: Release}},
		{plain, facts{status: 429, reported: Uncertain}, other},
		{lenient, facts{status: 503}, decision{action: Release}},
		{lenient, facts{status: 502}, decision{action: Uncertain}},
		{lenient, facts{status: 202, softFailed: true}, decision{action: Release}},
		{lenient, facts{end: noResponse, status: 503}, decision{action: Uncertain}},
		{lenient, facts{end: cutShort, status: 200, chosen: Commit}, decision{action: Uncertain}},
		{hook, facts{status: 422}, decision{action: Uncertain}},
		{hook, facts{status: 307, slashRedirect: true}, decision{action: Uncertain}},
		{plain, facts{redrive: true, status: 201}, decision{action: Commit}},
		{plain, facts{redrive: true, status: 302}, other},
		{plain, facts{redrive: true, status: 402}, other},
		{plain, facts{redrive: true, status: 402, replayed: true}, decision{action: Fail, allAttempts: true}},
		{plain, facts{redrive: true, status: 500}, decision{action: Uncertain}},
		{plain, facts{redrive: true, status: 500, chosen: Fail, replayed: true}, other},
		{plain, facts{redrive: true, status: 429}, other},
		{plain, facts{redrive: true, end: notSent}, other},
		{plain, facts{redrive: true, status: 200, softFailed: true, chosen: Commit}, other},
	} {
		if got := c.rule.decide(c.f); got != c.want {
			t.Errorf("row %d: %+v gives %+v, want %+v", i, c.f, got, c.want)
		}
	}
}
