package gateway

import (
	"encoding/json/jsontext"
	"fmt"
	"slices"

	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/idem"
)

// settleAction is what happens to a key. The public Action of package gateway has the same values, and explains them.
type settleAction int

// The actions. 0 stands for none.
const (
	settleCommit settleAction = iota + 1
	settleFail
	settleRelease
	settleUncertain
)

var actionNames = [...]string{settleCommit: "commit", settleFail: "fail", settleRelease: "release", settleUncertain: "uncertain"}

// String returns the name of a as it is written in the configuration and in the header Onced-Action.
func (a settleAction) String() string {
	if a < settleCommit || a > settleUncertain {
		return fmt.Sprintf("action %d", int(a))
	}
	return actionNames[a]
}

// parseAction returns the action with this name.
func parseAction(name string) (a settleAction, ok bool) {
	if i := slices.Index(actionNames[:], name); i > 0 {
		return settleAction(i), true
	}
	return 0, false
}

// settlePolicy is the part of a rule that says what a response does to its key. The fields of gateway.Rule with
// the same names explain the settings.
type settlePolicy struct {
	Statuses       []settleStatusRule
	SoftFail       []jsonCondition
	SoftFailAction settleAction
	Success        []jsonCondition
	ActionHeader   bool

	Webhook           bool // the requests are deliveries of a webhook
	UnverifiedWebhook bool // with Webhook: the service checks the signature, and the guard does not
}

// settleStatusRule maps one status, or a class of statuses, to an action.
type settleStatusRule struct {
	Status int // 200 to 599, or 2 to 5 for a whole class
	Action settleAction
}

// jsonCondition says that the value at Pointer in a JSON document equals Value.
type jsonCondition struct {
	Pointer jsontext.Pointer
	Value   string // canonical JSON
}

// matchesJSON reports whether the JSON document body satisfies the condition.
func (m *jsonCondition) matchesJSON(body jsontext.Value) bool {
	v, ok := payload.LookupJSONPointer(body, m.Pointer)
	return ok && m.equalsValue(v)
}

func (m *jsonCondition) equalsValue(v jsontext.Value) bool {
	form, refused := idem.Canonical(v)
	return refused == nil && string(form) == m.Value
}

func matchesAny(conditions []jsonCondition, body jsontext.Value) bool {
	return slices.ContainsFunc(conditions, func(m jsonCondition) bool { return m.matchesJSON(body) })
}
