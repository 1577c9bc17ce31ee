package settle

import (
	"encoding/json/jsontext"
	"fmt"
	"slices"

	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/idem"
)

// Action is what happens to a key. The public Action of package gateway has the same values, and explains them.
type Action int

// The actions. 0 stands for none.
const (
	Commit Action = iota + 1
	Fail
	Release
	Uncertain
)

var actionNames = [...]string{Commit: "commit", Fail: "fail", Release: "release", Uncertain: "uncertain"}

// String returns the name of a as it is written in the configuration and in the header Onced-Action.
func (a Action) String() string {
	if a < Commit || a > Uncertain {
		return fmt.Sprintf("action %d", int(a))
	}
	return actionNames[a]
}

// ParseAction returns the action with this name.
func ParseAction(name string) (a Action, ok bool) {
	if i := slices.Index(actionNames[:], name); i > 0 {
		return Action(i), true
	}
	return 0, false
}

// Policy is the part of a rule that says what a response does to its key. The fields of gateway.Rule with
// the same names explain the settings.
type Policy struct {
	Statuses       []StatusRule
	SoftFail       []Condition
	SoftFailAction Action
	Success        []Condition
	ActionHeader   bool

	Webhook           bool // the requests are deliveries of a webhook
	UnverifiedWebhook bool // with Webhook: the service checks the signature, and the guard does not
}

// StatusRule maps one status, or a class of statuses, to an action.
type StatusRule struct {
	Status int // 200 to 599, or 2 to 5 for a whole class
	Action Action
}

// Condition says that the value at Pointer in a JSON document equals Value.
type Condition struct {
	Pointer jsontext.Pointer
	Value   string // canonical JSON
}

// matchesJSON reports whether the JSON document body satisfies the condition.
func (m *Condition) matchesJSON(body jsontext.Value) bool {
	v, ok := payload.LookupJSONPointer(body, m.Pointer)
	return ok && m.equalsValue(v)
}

func (m *Condition) equalsValue(v jsontext.Value) bool {
	form, refused := idem.Canonical(v)
	return refused == nil && string(form) == m.Value
}

func matchesAny(conditions []Condition, body jsontext.Value) bool {
	return slices.ContainsFunc(conditions, func(m Condition) bool { return m.matchesJSON(body) })
}
