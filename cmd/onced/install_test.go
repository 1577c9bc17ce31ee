package main

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/hostinstall"
)

// These tests never get as far as the host: scripts/hosts.sh does that.

func TestInstallRefusesWrongArguments(t *testing.T) {
	t.Parallel()
	for want, args := range map[string][]string{"FOLDER is empty": {""}, "--uid 0": {"n1", "--uid", "0"}, "at most 1": {"n1", "n2"}} {
		got := runCommand(t, nil, "", append([]string{"install", "--dry-run"}, args...)...)
		if got.code != exitUsage || !strings.Contains(got.stderr, want) {
			t.Errorf("install %q: %+v, want exit code 2 and %q", args, got, want)
		}
	}
}

func TestInstallFindsUnsafeChangesOfAGateway(t *testing.T) {
	t.Parallel()
	const (
		lineage  = "lineage = \"0123456789abcdef0123456789abcdef\"\n"
		unpinned = "endpoints = [\"http://127.0.0.1:1\"]\nupstream = \"http://127.0.0.1:2\"\nnamespace = \"shop\"\n"
		pinned   = lineage + unpinned
	)
	replace := func(text, old, next string) string { return strings.Replace(text, old, next, 1) }
	for _, c := range []struct{ name, old, next, want string }{
		{"another timeout", pinned, pinned + `upstream-timeout = "5s"`, ""},
		{"a first lineage", unpinned, pinned, ""},
		{"new nodes of the same lineage", pinned, replace(pinned, ":1", ":3"), ""},
		{"new nodes of any cluster", unpinned, replace(pinned, ":1", ":3"), "all endpoints change"},
		{"another lineage", pinned, replace(pinned, "0123", "3210"), "lineage changes"},
		{"no lineage", pinned, unpinned, "to none"},
		{"any lineage", pinned, "lineage = \"any\"\n" + unpinned, "to any"},
		{"another namespace", pinned, replace(pinned, "shop", "other"), "namespace changes"},
		{"another key", pinned, pinned + `key = ["body:/id"]`, "key changes"},
		{"fewer methods", pinned, pinned + `methods = ["POST"]`, "pass unguarded"},
		{"the only route observes", pinned, pinned + `mode = "observe"`, ""},
		{"a route inherits observe", pinned, pinned + "mode = \"observe\"\n[[routes]]", "pass unguarded"},
		{"fewer paths", pinned, pinned + "[[routes]]\npath = \"/pay\"", "match no route"},
		{"an old file that is damaged", "namespace = ", pinned, "cannot be compared"},
	} {
		dir := t.TempDir()
		for name, text := range map[string]string{"/old.toml": c.old, "/next.toml": c.next} {
			if err := os.WriteFile(dir+name, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		// The shell's variable must not hide the change.
		shell := &app{stderr: io.Discard, environ: []string{"ONCED_NAMESPACE=mine"}}
		s, err := shell.readServiceSettings(hostinstall.SettingsRequest{
			Service: hostinstall.Gateway, Args: []string{"--config", dir + "/next.toml"}, FormerFile: dir + "/old.toml",
		})
		if err != nil {
			t.Fatalf("%s: reading the settings: %v", c.name, err)
		}
		if got := strings.Join(s.UnsafeChanges, "; "); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: unsafe changes = %q, want %q", c.name, got, c.want)
		}
	}
}

// An upgrade reads the live file before its first step, and any error there refuses the whole plan.
func TestInstallRefusesAGatewayFileThatLacksARequiredSetting(t *testing.T) {
	t.Parallel()
	file := t.TempDir() + "/gateway.toml"
	if err := os.WriteFile(file, []byte(`upstream = "http://shop.example"`), 0o600); err != nil {
		t.Fatal(err)
	}

	for want, unitVariables := range map[string][]string{
		`namespace = "default"`: {"ONCED_PRESERVE_HOST=false"},
		"preserve-host = false": {"ONCED_NAMESPACE=default"},
		"":                      {"ONCED_NAMESPACE=default", "ONCED_PRESERVE_HOST=false"},
	} {
		shell := &app{stderr: io.Discard, environ: []string{"ONCED_NAMESPACE=mine"}}
		_, err := shell.readServiceSettings(hostinstall.SettingsRequest{
			Service: hostinstall.Gateway, Args: []string{"--config", file}, Environment: unitVariables,
		})
		refusal, _ := err.(*hostinstall.Refusal)
		if (err == nil) != (want == "") || err != nil && (refusal == nil || !strings.Contains(refusal.Hint, want)) {
			t.Errorf("with %q: error = %#v, want the advice %q", unitVariables, err, want)
		}
	}
}
