package gateway

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/onced/onced/gateway/internal/recording"
	"github.com/onced/onced/gateway/internal/settle"
)

// Package settle has types like Action, StatusRule and Match. These are no aliases of them, because go doc
// would then show neither their fields nor their methods. Action has the values of settle.Action.

// Action says what happens to a key once its request has a response.
type Action int

// The actions.
const (
	// Commit records the response. Duplicates get the same response.
	Commit Action = iota + 1
	// Fail records the response as a failure. Duplicates get the same response.
	Fail
	// Release frees the key: the next request with it is executed.
	Release
	// Uncertain records nothing, because the request may or may not have had its
	// effect. Duplicates get 409 until the outcome is resolved.
	Uncertain
)

// String returns the name of a as it is written in the configuration.
func (a Action) String() string { return settle.Action(a).String() }

// UnmarshalText parses commit, fail, release or uncertain.
func (a *Action) UnmarshalText(b []byte) error {
	action, ok := settle.ParseAction(string(b))
	if !ok {
		return fmt.Errorf("%q is not an action: use commit, fail, release or uncertain", b)
	}
	*a = Action(action)
	return nil
}

// StatusRule maps one status, or a class of statuses, to an action.
type StatusRule struct {
	Status int // 200 to 599, or 2 to 5 for a whole class
	Action Action
}

// UnmarshalText parses a rule such as "409=release" or "5xx=uncertain".
func (s *StatusRule) UnmarshalText(b []byte) error {
	status, action, ok := strings.Cut(string(b), "=")
	if !ok {
		return fmt.Errorf("%q is not STATUS=ACTION, as in 409=release or 5xx=uncertain", b)
	}
	if err := s.Action.UnmarshalText([]byte(strings.TrimSpace(action))); err != nil {
		return err
	}
	status = strings.TrimSpace(status)
	if class, ok := strings.CutSuffix(strings.ToLower(status), "xx"); ok {
		status = class
	}
	n, err := strconv.Atoi(status)
	if err != nil || (n < 2 || n > 5) && (n < 200 || n > 599) {
		return fmt.Errorf("%q is not a status: use 200 to 599, or 2xx to 5xx", status)
	}
	s.Status = n
	return nil
}

// validateSuccess refuses entries that cannot match, and settings that could free such a key.
func (r *Rule) validateSuccess() error {
	if len(r.Success) == 0 {
		return nil
	}
	for _, m := range r.Success {
		if remedy := m.remedyIfMisspelt(); remedy != "" {
			return fmt.Errorf("success: the entry for %q can never match: %s", m.Pointer, remedy)
		}
	}

	const frees = "success: %s could free a key whose response is unknown, and only an operator may do that: " +
		"remove one of the two settings"
	releases2xx := func(s StatusRule) bool { return s.Action == Release && (s.Status == 2 || s.Status/100 == 2) }
	switch {
	case r.Probe != nil && r.Probe.URL != "":
		return fmt.Errorf(frees, "probe")
	case r.RedriveFor != 0:
		return fmt.Errorf(frees, "redrive-for")
	case slices.ContainsFunc(r.Statuses, releases2xx):
		return fmt.Errorf(frees, "a status rule that releases a 2xx")
	}
	return nil
}

// validateActionHeader refuses the settings that would settle a key in another way.
func (r *Rule) validateActionHeader() error {
	if !r.ActionHeader {
		return nil
	}

	var conflicts, remedies []string
	for _, s := range []struct {
		name, cleared string
		isSet         bool
	}{
		{"preset", `""`, r.Webhook != nil},
		{"status", "[]", len(r.Statuses) > 0},
		{"soft-fail", "[]", len(r.SoftFail) > 0},
		{"success", "[]", len(r.Success) > 0},
		{"probe", `""`, r.Probe != nil && r.Probe.URL != ""},
		{"redrive-for", `"0s"`, r.RedriveFor != 0},
	} {
		if s.isSet {
			conflicts, remedies = append(conflicts, s.name), append(remedies, s.name+" = "+s.cleared)
		}
	}
	if conflicts == nil {
		return nil
	}
	return errors.New("action-header: only the header " + recording.ActionHeader + " or an operator may settle this route's keys, " +
		"so remove " + strings.Join(conflicts, " and ") + ". To clear what the route inherits from above the routes, " +
		"a flag or a variable, write in the route: " + strings.Join(remedies, " and "))
}

// settlementPolicy returns the settings that decide what a response does to its key. The rule must have its defaults.
func (r *Rule) settlementPolicy() settle.Policy {
	p := settle.Policy{
		SoftFailAction:    settle.Action(r.SoftFailAction),
		ActionHeader:      r.ActionHeader,
		Webhook:           r.webhookVerifier != nil,
		UnverifiedWebhook: r.isUnverifiedWebhook(),
	}
	for _, s := range r.Statuses {
		p.Statuses = append(p.Statuses, settle.StatusRule{Status: s.Status, Action: settle.Action(s.Action)})
	}
	for _, m := range r.SoftFail {
		p.SoftFail = append(p.SoftFail, settle.Condition(m))
	}
	for _, m := range r.Success {
		p.Success = append(p.Success, settle.Condition(m))
	}
	return p
}
