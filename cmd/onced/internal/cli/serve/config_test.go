package serve

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/settings"
	"github.com/onced/onced/cmd/onced/internal/server"
)

// loadServerSettings runs Load as server does, on a command line of its own.
func loadServerSettings(t *testing.T, fileText string, environ, args []string) (map[string]string, []string, error) {
	t.Helper()
	path := ""
	if fileText != "" {
		path = filepath.Join(t.TempDir(), "onced.toml")
		if err := os.WriteFile(path, []byte(fileText), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := &cobra.Command{Use: "server"}
	settings.AddFlags(cmd, server.Settings)
	if err := cmd.ParseFlags(args); err != nil {
		t.Fatal(err)
	}
	return settings.Load(cmd, server.Settings, path, environ)
}

func TestSettingsPreferFlagThenEnvironmentThenFile(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name, file string
		environ    []string
		args       []string
		want       string
	}{
		{"default", "", nil, nil, "5s"},
		{"file over default", `request-timeout = "6s"`, nil, nil, "6s"},
		{"environment over default", "", []string{"ONCED_REQUEST_TIMEOUT=7s"}, nil, "7s"},
		{"environment over file", `request-timeout = "6s"`, []string{"ONCED_REQUEST_TIMEOUT=7s"}, nil, "7s"},
		{"flag over environment", "", []string{"ONCED_REQUEST_TIMEOUT=7s"}, []string{"--request-timeout", "8s"}, "8s"},
		{"flag over file", `request-timeout = "6s"`, nil, []string{"--request-timeout", "8s"}, "8s"},
		{"flag over all", `request-timeout = "6s"`, []string{"ONCED_REQUEST_TIMEOUT=7s"}, []string{"--request-timeout", "8s"}, "8s"},
		{"flag at its default over all", `request-timeout = "6s"`, []string{"ONCED_REQUEST_TIMEOUT=7s"}, []string{"--request-timeout", "5s"}, "5s"},
		{"empty variable is unset", `request-timeout = "6s"`, []string{"ONCED_REQUEST_TIMEOUT="}, nil, "6s"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			values, warnings, err := loadServerSettings(t, tc.file, tc.environ, tc.args)
			if err != nil || len(warnings) != 0 {
				t.Fatalf("loadSettings: error %v, warnings %q; want neither", err, warnings)
			}
			if got := values["request-timeout"]; got != tc.want {
				t.Errorf("request-timeout = %s, want %s", got, tc.want)
			}
		})
	}
}

// Every setting has its flag, its variable and its key.
func TestSettingsAreReadFromFileEnvironmentAndFlag(t *testing.T) {
	t.Parallel()
	for _, s := range server.Settings {
		value := "x1"
		if s.IsBool {
			value = "true"
		}
		if s.IsPath {
			value = "/x1"
		}
		for _, source := range []struct {
			name, file    string
			environ, args []string
		}{
			{"file", s.Name + ` = "` + value + `"`, nil, nil},
			{"environment", "", []string{"ONCED_" + strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_")) + "=" + value}, nil},
			{"flag", "", nil, []string{"--" + s.Name + "=" + value}},
		} {
			values, warnings, err := loadServerSettings(t, source.file, source.environ, source.args)
			if err != nil || len(warnings) != 0 || values[s.Name] != value {
				t.Errorf("%s by %s: got %q, warnings %q, error %v; want only the value %q",
					s.Name, source.name, values[s.Name], warnings, err, value)
			}
		}
	}
}

func TestSettingsFileAcceptsNumbersBooleansAndLists(t *testing.T) {
	t.Parallel()
	values, _, err := loadServerSettings(t, "raft-multiplier = 3\ninsecure = true\ncluster = [\"n1=a:1\", \"n2=b:2\"]\n", nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	got := []string{values["raft-multiplier"], values["insecure"], values["cluster"]}
	if diff := cmp.Diff([]string{"3", "true", "n1=a:1,n2=b:2"}, got); diff != "" {
		t.Errorf("settings from a TOML number, boolean and list (-want +got):\n%s", diff)
	}
}

func TestSettingsRefuseUnknownKeysAndWarnOfUnknownEnvVars(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ file, message, hint string }{
		{`node_id = "n1"`, `unknown key "node_id"`, "did you mean: node-id"},
		{`http-adr = "127.0.0.1:1"`, `unknown key "http-adr"`, "did you mean: http-addr"},
		{`colour = "red"`, `unknown key "colour"`, "onced server --help"},
		{"[cluster]\nn1 = \"a:1\"", `unknown key "cluster.n1"`, ""},
		{`node-id = `, "onced.toml", ""},
		{`data-dir = ["data"]`, "data-dir takes one value", `data-dir = "[data]"`},
		{"\nlog-level = “debug”", "(line 2) (the line has curly quotes", ""},
	} {
		_, _, err := loadServerSettings(t, tc.file, nil, nil)
		e, ok := err.(*cli.ExitError)
		if !ok || e.Code != cli.ExitRefused || !strings.Contains(e.Message, tc.message) || !strings.Contains(e.Hint, tc.hint) {
			t.Errorf("loading %q: %+v, want exit code 78 with %q and the hint %q", tc.file, err, tc.message, tc.hint)
		}
	}
	if _, _, err := settings.Load(&cobra.Command{}, nil, filepath.Join(t.TempDir(), "absent.toml"), nil); err == nil {
		t.Error("an absent --config file is no error")
	}

	// Orchestrators inject variables: a warning, never an error.
	_, warnings, err := loadServerSettings(t, "", []string{
		"ONCED_SERVICE_HOST=10.0.0.1", "ONCED_NODEID=n1", "ONCED_ENDPOINTS=http://a:1", "ONCED_node_id=n7", "HOME=/",
		"ONCED_LINEAGE=c0ffee", // as after . admin/env.sh
	}, nil)
	want := []string{
		"unknown environment variable ONCED_NODEID is ignored; did you mean ONCED_NODE_ID?",
		"unknown environment variable ONCED_SERVICE_HOST is ignored",
		"unknown environment variable ONCED_node_id is ignored; did you mean ONCED_NODE_ID?",
	}
	if diff := cmp.Diff(want, warnings); diff != "" || err != nil {
		t.Errorf("unknown environment variables: error = %v, want nil; warnings (-want +got):\n%s", err, diff)
	}
}

// Any file, environment and flag give either a configuration, or a message and exit code 78.
// An accepted configuration is accepted again when its values are given as flags.
func FuzzSettings(f *testing.F) {
	f.Add("node-id = \"n1\"\ndata-dir = \"d\"\n", "ONCED_LOG_LEVEL", "debug", "127.0.0.1:4747")
	f.Add("cluster = [\"n1=127.0.0.1:4748\", \"n2=127.0.0.1:4758\"]\ndata-dir = \"d\"", "ONCED_DRAIN_DELAY", "5s", "[::1]:1")
	f.Add("data-dir = 7\ninsecure = true\n[node-id]\na = 1", "ONCED_INSECURE", "yes", "0.0.0.0:4747")
	f.Add("raft-multiplier = 1e3\nnode_id = \"x\"", "ONCED_CLUSTER", "n1=,=,n2", ":")
	f.Add("data-dir = \"\\u0000\"\nhttp-advertise = \"https://[::1%25a]:1/\"", "ONCED_", "=", "localhost:http")

	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, toml, name, value, address string) {
		file := filepath.Join(dir, "onced.toml")
		if err := os.WriteFile(file, []byte(toml), 0o600); err != nil {
			t.Fatal(err)
		}
		load := func(environ []string, args ...string) (map[string]string, error) {
			cmd := ServerCommand(&cli.App{})
			if err := cmd.ParseFlags(args); err != nil {
				t.Fatal(err)
			}
			values, _, err := settings.Load(cmd, server.Settings, file, environ)
			if err == nil {
				_, err = server.ParseConfig(values)
			}
			if e := cli.AsExitError(err); err != nil && (e == nil || e.Code != cli.ExitRefused || e.Message == "") {
				t.Fatalf("the settings were refused with %#v, want exit code 78 and a message", err)
			}
			return values, err
		}

		values, err := load([]string{name + "=" + value}, "--http-addr="+address)
		if err != nil {
			return
		}

		var args []string
		for name, value := range values {
			args = append(args, "--"+name+"="+value)
		}
		again, err := load(nil, args...)
		if err != nil {
			t.Fatalf("taken once as %q, then refused: %v", values, err)
		}
		for name, value := range values {
			if again[name] != value && strings.TrimSpace(again[name]) != strings.TrimSpace(value) {
				t.Errorf("%s given again as a flag = %q, want %q", name, again[name], value)
			}
		}
	})
}

func TestArchivePathButNotURLIsRelativeToTheConfig(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for value, want := range map[string]string{
		"archive":            filepath.Join(dir, "archive"),
		"s3://bucket/prefix": "s3://bucket/prefix",
		"file:///mnt/a":      "file:///mnt/a",
		"s3:/bucket":         "s3:/bucket", // a mistyped URL must not become a directory
	} {
		file := filepath.Join(dir, "onced.toml")
		if err := os.WriteFile(file, []byte(`archive = "`+value+`"`), 0o600); err != nil {
			t.Fatal(err)
		}
		values, _, err := settings.Load(&cobra.Command{}, server.Settings, file, nil)
		if err != nil || values["archive"] != want {
			t.Errorf("the setting archive = %q is loaded as %q, %v; want %q", value, values["archive"], err, want)
		}
	}
}

func TestNoCommandPrintsASecretInTheURLOfAnArchive(t *testing.T) {
	t.Parallel()
	const url = "s3://id:hunter2@bucket/prefix"
	dir := t.TempDir()
	for _, command := range []string{"server", "dev", "config show", "config validate"} {
		got := program.Run(t, nil, "", append(strings.Fields(command), "--data-dir", dir, "--archive", url)...)
		if got.Code != cli.ExitRefused || !strings.Contains(got.Stderr, "it contains credentials") || strings.Contains(got.Stdout+got.Stderr, "hunter2") {
			t.Errorf("%s with a secret in the archive's URL: %+v, want exit code 78, the cause, and not the secret",
				command, got)
		}
	}
}
