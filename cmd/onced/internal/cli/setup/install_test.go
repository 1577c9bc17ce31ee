package setup

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/cmd/onced/internal/hostinstall"
)

// These tests never get as far as the host: scripts/check/hosts.sh does that.

func TestInstallRefusesWrongArguments(t *testing.T) {
	t.Parallel()
	for want, args := range map[string][]string{"FOLDER is empty": {""}, "--uid 0": {"n1", "--uid", "0"}, "at most 1": {"n1", "n2"}} {
		got := program.Run(t, nil, "", append([]string{"install", "--dry-run"}, args...)...)
		if got.Code != cli.ExitUsage || !strings.Contains(got.Stderr, want) {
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
		shell := &cli.App{Stderr: io.Discard, Environ: []string{"ONCED_NAMESPACE=mine"}}
		s, err := readServiceSettings(shell, hostinstall.SettingsRequest{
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
		shell := &cli.App{Stderr: io.Discard, Environ: []string{"ONCED_NAMESPACE=mine"}}
		_, err := readServiceSettings(shell, hostinstall.SettingsRequest{
			Service: hostinstall.Gateway, Args: []string{"--config", file}, Environment: unitVariables,
		})
		refusal, _ := err.(*hostinstall.Refusal)
		if (err == nil) != (want == "") || err != nil && (refusal == nil || !strings.Contains(refusal.Hint, want)) {
			t.Errorf("with %q: error = %#v, want the advice %q", unitVariables, err, want)
		}
	}
}

func TestInstallChecksThePathsAndTheArchiveEnvOfANode(t *testing.T) {
	t.Parallel()
	read := func(toml, archiveEnv string) (*hostinstall.Settings, error) {
		config := clitest.WriteConfigWithArchiveEnv(t, archiveEnv)
		if err := os.WriteFile(config, []byte(toml), 0o600); err != nil {
			t.Fatal(err)
		}
		return readServiceSettings(&cli.App{Stderr: io.Discard}, hostinstall.SettingsRequest{
			Service: hostinstall.Node, Args: []string{"--config", config}, Environment: []string{"ONCED_DATA_DIR=/var/lib/onced"},
		})
	}

	for text, want := range map[string]string{"ONCED_ARCHIV=/mnt/a": "did you mean ONCED_ARCHIVE?", "ONCED_ARCHIVE=a": "relative", "export A=1": "line 1"} {
		if _, err := read("", text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("archive.env with %q: error = %v, want %q", text, err, want)
		}
	}
	for toml, want := range map[string]string{"data-dir = '/mnt/d'": "/mnt/d", "data-dir = 'data'": "", "data-dir = '/var/lib/onced/'": "", "": ""} {
		s, err := read(toml, "ONCED_ARCHIVE=file:///tmp/a")
		if err != nil || s.OverriddenDirs["data-dir"] != want || s.StoragePaths["archive"] != "/tmp/a" {
			t.Errorf("with %q: settings = %+v, error = %v; want the overridden directory %q, and the archive /tmp/a", toml, s, err, want)
		}
	}
}

func TestInstallKnowsTheFilesThatAGatewayNames(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{"t": "token", "s": "whsec_c2VjcmV0c2VjcmV0c2VjcmV0", "h": "A: b", "ledger": "", "g.toml": strings.ReplaceAll(`
		upstream = "http://127.0.0.1:2"
		namespace = "shop"
		token-file = "DIR/t"
		[[routes]]
		path = "/hook"
		preset = "stripe-webhook"
		secret-file = "DIR/s"
		[[routes]]
		path = "/ledger"
		probe = "/by-key/{key}"
		probe-header-file = "DIR/h"`, "DIR", dir)} {
		if err := os.WriteFile(dir+"/"+name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	s, err := readServiceSettings(&cli.App{Stderr: io.Discard}, hostinstall.SettingsRequest{Service: hostinstall.Gateway, Args: []string{"--config", dir + "/g.toml"}})
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.ReplaceAll(strings.Join(s.Files, " "), dir+"/", ""); got != "g.toml t s h" {
		t.Errorf("named files = %q, want g.toml t s h", got)
	}
}
