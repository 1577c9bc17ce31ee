package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
)

func TestAliasesResolveToTheirCommands(t *testing.T) {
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
		cmd, rest, err := rootCommand(&cli.App{}).Find(strings.Fields(alias))
		if err != nil || len(rest) > 0 || cmd.CommandPath() != "onced "+command {
			t.Errorf("onced %s runs %q with %q (%v), want onced %s", alias, cmd.CommandPath(), rest, err, command)
		}
	}
	if got := program.Run(t, nil, "", "token", "revok"); !strings.Contains(got.Stderr, "did you mean: onced token revoke") {
		t.Errorf("token revok: stderr = %q, want the suggestion onced token revoke", got.Stderr)
	}
}

// A user who searches the help for the usual word finds it in the line of the right command.
func TestHelpContainsCommonSearchTerms(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ parent, command, word string }{
		{"", "token", "revoke"},
		{"token", "rm", "revoke"},
		{"", "import", "settle"},
		{"", "node", "replace"},
		{"", "uncertain", "operator"},
		{"", "backup", "restore"},
	} {
		help := program.Run(t, nil, "", append(strings.Fields(tc.parent), "--help")...).Stdout
		if !regexp.MustCompile(`(?im)^  ` + tc.command + ` +.*` + tc.word).MatchString(help) {
			t.Errorf("onced %s --help does not describe %s with %q:\n%s", tc.parent, tc.command, tc.word, help)
		}
	}
}

// Every command has a help text with an example of itself, and takes no
// argument that it does not know.
func TestEveryCommandHasAnExample(t *testing.T) {
	t.Parallel()
	root := rootCommand(&cli.App{})
	seen := 0
	var walk func(path []string)
	walk = func(path []string) {
		cmd, _, err := root.Find(path)
		if err != nil {
			t.Fatal(err)
		}
		if len(path) > 0 && !cmd.Hidden {
			seen++
			if !strings.Contains(cmd.Example, "onced "+path[0]) && !strings.Contains(cmd.Example, `"onced", "`+path[0]) {
				t.Errorf("example of %s = %q, want one that uses the command", strings.Join(path, " "), cmd.Example)
			}
			if cmd.Short == "" || strings.HasSuffix(cmd.Short, ".") {
				t.Errorf("short help of %s = %q, want a text without a final full stop",
					strings.Join(path, " "), cmd.Short)
			}
			got := program.Run(t, nil, "", append(path, "--no-such-flag")...)
			if got.Code != cli.ExitUsage || !strings.Contains(got.Stderr, "--help") {
				t.Errorf("%s --no-such-flag: %+v, want exit code 2 and a hint at --help", strings.Join(path, " "), got)
			}
		}

		for _, c := range cmd.Commands() {
			walk(append(append([]string(nil), path...), c.Name()))
		}
	}

	walk(nil)
	if want := 25; seen < want {
		t.Errorf("found %d commands, want at least %d", seen, want)
	}
}

func TestHelpListsEachCommandOnceAndTheSingleCallsLast(t *testing.T) {
	t.Parallel()
	help := program.Run(t, nil, "", "--help").Stdout
	if bare := program.Run(t, nil, "").Stdout; bare != help {
		t.Errorf("onced printed\n%s\nwant what onced --help prints:\n%s", bare, help)
	}

	var listed []string
	for _, m := range regexp.MustCompile(`(?m)^  ([a-z]+) +[A-Z]`).FindAllStringSubmatch(help, -1) {
		listed = append(listed, m[1])
	}
	want := []string{"completion", "help"} // cobra adds them when it runs
	for _, cmd := range rootCommand(&cli.App{}).Commands() {
		want = append(want, cmd.Name())
	}
	slices.Sort(want)
	if got := slices.Sorted(slices.Values(listed)); !slices.Equal(got, want) {
		t.Fatalf("the help lists %v, want %v: put each command into helpSections once", got, want)
	}

	if order := strings.Join(listed, " "); !strings.HasPrefix(order, "dev gateway ") ||
		!strings.HasSuffix(order, " reserve commit fail release extend cancel doubt") {
		t.Errorf("the help lists %s, want dev and gateway first, and reserve to doubt last", order)
	}
}
