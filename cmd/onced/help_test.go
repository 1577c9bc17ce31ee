package main

import (
	"regexp"
	"strings"
	"testing"
)

func TestAliases(t *testing.T) {
	t.Parallel()
	for alias, command := range map[string]string{
		"settle":       "import",
		"key list":     "key ls",
		"node list":    "node ls",
		"node rm":      "node remove",
		"ns list":      "ns ls",
		"ns remove":    "ns rm",
		"token create": "token add",
		"token list":   "token ls",
		"token remove": "token rm",
		"token revoke": "token rm",
	} {
		cmd, rest, err := (&app{}).rootCommand().Find(strings.Fields(alias))
		if err != nil || len(rest) > 0 || cmd.CommandPath() != "onced "+command {
			t.Errorf("onced %s runs %q with %q (%v), want onced %s", alias, cmd.CommandPath(), rest, err, command)
		}
	}
	if got := runCommand(t, nil, "", "token", "revok"); !strings.Contains(got.stderr, "did you mean: onced token revoke") {
		t.Errorf("token revok: stderr = %q, want the suggestion onced token revoke", got.stderr)
	}
}

// A user who searches the help for the usual word finds it in the line of the right command.
func TestHelpHasTheUsualWords(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ parent, command, word string }{
		{"", "token", "revoke"},
		{"token", "rm", "revoke"},
		{"", "import", "settle"},
		{"", "node", "replace"},
		{"", "uncertain", "operator"},
		{"", "backup", "restore"},
	} {
		help := runCommand(t, nil, "", append(strings.Fields(tc.parent), "--help")...).stdout
		if !regexp.MustCompile(`(?im)^  ` + tc.command + ` +.*` + tc.word).MatchString(help) {
			t.Errorf("onced %s --help does not describe %s with %q:\n%s", tc.parent, tc.command, tc.word, help)
		}
	}
}
