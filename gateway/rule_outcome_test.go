package gateway

import (
	"reflect"
	"testing"

	"github.com/onced/onced/gateway/internal/settle"
)

func TestActionsConvertToThoseOfSettle(t *testing.T) {
	t.Parallel()
	for public, want := range map[Action]settle.Action{
		Commit: settle.Commit, Fail: settle.Fail, Release: settle.Release, Uncertain: settle.Uncertain,
	} {
		if got := settle.Action(public); got != want {
			t.Errorf("action %d converts to %s, want %s", int(public), got, want)
		}
	}
}

func TestSettlementPolicyHasTheSettingsOfItsRule(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		rule Rule
		want settle.Policy
	}{
		{Rule{ActionHeader: true}, settle.Policy{ActionHeader: true, SoftFailAction: settle.Release}},
		{
			Rule{
				Statuses: []StatusRule{{409, Fail}, {5, Release}}, SoftFailAction: Fail,
				SoftFail: []Match{{"literal:/ok", "false"}}, Success: []Match{{"/ok", "true"}},
			},
			settle.Policy{
				Statuses:       []settle.StatusRule{{Status: 409, Action: settle.Fail}, {Status: 5, Action: settle.Release}},
				SoftFailAction: settle.Fail,
				SoftFail:       []settle.Condition{{Pointer: "/ok", Value: "false"}},
				Success:        []settle.Condition{{Pointer: "/ok", Value: "true"}},
			},
		},
		{
			Rule{Webhook: &Webhook{Preset: "stripe-webhook", Secrets: []string{"whsec_0123456789abcdef"}}},
			settle.Policy{Webhook: true, SoftFailAction: settle.Release},
		},
		{
			Rule{Webhook: &Webhook{Preset: "webhook"}, Keys: []KeySource{{FromBody, "/id"}}},
			settle.Policy{Webhook: true, UnverifiedWebhook: true, SoftFailAction: settle.Release},
		},
	} {
		rule, err := c.rule.validateAndSetDefaults()
		if err != nil || !reflect.DeepEqual(rule.settlement, c.want) {
			t.Errorf("policy = %+v (%v), want %+v", rule.settlement, err, c.want)
		}
	}
}
