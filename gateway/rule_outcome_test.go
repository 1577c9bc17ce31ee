package gateway

import (
	"reflect"
	"testing"
)

func TestActionsConvertToThoseOfSettle(t *testing.T) {
	t.Parallel()
	for public, want := range map[Action]settleAction{
		Commit: settleCommit, Fail: settleFail, Release: settleRelease, Uncertain: settleUncertain,
	} {
		if got := settleAction(public); got != want {
			t.Errorf("action %d converts to %s, want %s", int(public), got, want)
		}
	}
}

func TestSettlementPolicyHasTheSettingsOfItsRule(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		rule Rule
		want settlePolicy
	}{
		{Rule{ActionHeader: true}, settlePolicy{ActionHeader: true, SoftFailAction: settleRelease}},
		{
			Rule{
				Statuses: []StatusRule{{409, Fail}, {5, Release}}, SoftFailAction: Fail,
				SoftFail: []Match{{"literal:/ok", "false"}}, Success: []Match{{"/ok", "true"}},
			},
			settlePolicy{
				Statuses:       []settleStatusRule{{Status: 409, Action: settleFail}, {Status: 5, Action: settleRelease}},
				SoftFailAction: settleFail,
				SoftFail:       []jsonCondition{{Pointer: "/ok", Value: "false"}},
				Success:        []jsonCondition{{Pointer: "/ok", Value: "true"}},
			},
		},
		{
			Rule{Webhook: &Webhook{Preset: "stripe-webhook", Secrets: []string{"whsec_0123456789abcdef"}}},
			settlePolicy{Webhook: true, SoftFailAction: settleRelease},
		},
		{
			Rule{Webhook: &Webhook{Preset: "webhook"}, Keys: []KeySource{{FromBody, "/id"}}},
			settlePolicy{Webhook: true, UnverifiedWebhook: true, SoftFailAction: settleRelease},
		},
	} {
		rule, err := c.rule.validateAndSetDefaults()
		if err != nil || !reflect.DeepEqual(rule.settlement, c.want) {
			t.Errorf("policy = %+v (%v), want %+v", rule.settlement, err, c.want)
		}
	}
}
