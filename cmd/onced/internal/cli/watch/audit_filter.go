package watch

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
)

// auditActions are the actions that the state machine writes into the audit trail.
var auditActions = []string{
	"resolve", "release", "doubt", "cancel", "redrive", "redact", "settle",
	"namespace.create", "namespace.change", "namespace.delete", "namespace.hold", "namespace.open", "namespace.forget",
	"token.add", "token.rotate", "token.rm", "node.add", "node.remove", "node.drain", "node.undrain",
	"encryption", "level", "restore",
}

// actionsOfPrograms are the routine actions of clients, which --people leaves out.
var actionsOfPrograms = []string{"release", "doubt", "cancel", "redrive"}

// auditActionsHelpText returns the actions in indented lines, for the help.
func auditActionsHelpText() (lines string) {
	for some := range slices.Chunk(auditActions, 5) {
		lines += "  " + strings.Join(some, " ") + "\n"
	}
	return lines
}

// checkAuditAction refuses an action that no entry can have. A node would find nothing for
// it, which looks as if nobody had done it.
func checkAuditAction(action string) error {
	if action == "" || slices.Contains(auditActions, action) {
		return nil
	}
	e := &cli.ExitError{Code: cli.ExitUsage, Message: "--action " + strconv.Quote(action) + ": use one of " + strings.Join(auditActions, ", ")}
	if meant := suggestAuditAction(action); meant != "" {
		e.Hint = "did you mean: --action " + meant
	}
	return e
}

// auditActionSynonyms has the other names under which users know an action, mostly from its command.
var auditActionSynonyms = map[string][]string{
	"token.add":        {"token.create"},
	"token.rm":         {"token.revoke", "token.remove"},
	"node.remove":      {"node.rm"},
	"namespace.delete": {"namespace.rm", "namespace.remove"},
	"settle":           {"import"},
}

// suggestAuditAction returns the one action that typed can stand for, or "". It allows only one wrong
// letter, because different actions are spelt alike, and a wrong one finds nothing.
func suggestAuditAction(typed string) string {
	typed = strings.ToLower(typed)
	isNear := func(name string) bool {
		return strings.HasSuffix(name, "."+typed) || cli.EditDistance(typed, name) <= 1
	}
	var meant []string
	for _, action := range auditActions {
		if isNear(action) || slices.ContainsFunc(auditActionSynonyms[action], isNear) {
			meant = append(meant, action)
		}
	}
	if len(meant) != 1 {
		return ""
	}
	return meant[0]
}

// auditFilter says which entries the user wants. Its zero value wants all.
type auditFilter struct {
	namespace, key, action, credential string

	since  time.Time
	people bool // leave out the entries of programs
}

// matchingEntries returns those of the entries that the user wants.
func (f auditFilter) matchingEntries(entries []auditEntry) []auditEntry {
	return slices.DeleteFunc(slices.Clone(entries), func(e auditEntry) bool { return !f.matches(e) })
}

func (f auditFilter) matches(e auditEntry) bool {
	matches := func(wanted, value string) bool { return wanted == "" || wanted == value }
	if f.isBeforeSinceFlag(e) || f.people && slices.Contains(actionsOfPrograms, e.Action) {
		return false
	}
	return matches(f.namespace, e.Namespace) && matches(f.key, e.Key) &&
		matches(f.action, e.Action) && matches(f.credential, e.Credential)
}

// isBeforeSinceFlag reports whether e is from before --since. Log time never goes back, so all
// earlier entries are too.
func (f auditFilter) isBeforeSinceFlag(e auditEntry) bool {
	at, err := time.Parse(time.RFC3339, e.Time)
	return err == nil && at.Before(f.since)
}
