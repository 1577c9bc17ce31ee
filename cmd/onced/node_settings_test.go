package main

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/internal/lab/nodetest"
)

// Commands in a shell use the directories of the service, and installations without the unit keep theirs.
func TestCommandsUseTheDirectoriesOfTheSystemdUnit(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	if got := program.Run(t, nil, "", "init", "--dir", root+"/etc", "onced=10.0.0.1"); got.Code != cli.ExitOK {
		t.Fatalf("init: %+v, want exit code 0", got)
	}
	assertDirs := func(environ []string, data, backups string, flags ...string) {
		t.Helper()
		got := program.Run(t, environ, "", append([]string{"config", "show", "--config", root + "/etc/onced/onced.toml"}, flags...)...)
		for _, want := range []string{"\ndata-dir = " + strconv.Quote(root+data), "\nbackup-dir = " + strconv.Quote(root+backups)} {
			if !strings.Contains(got.Stdout, want) {
				t.Errorf("config show: %+v, want %q in it", got, want)
			}
		}
	}
	assertDirs(nil, "/etc/onced/data", "/etc/onced/backups")

	unit, err := os.ReadFile("../../deploy/systemd/onced.service")
	must(err)
	must(os.MkdirAll(root+"/etc/systemd/system", 0o700))
	moved := strings.NewReplacer("/etc/", root+"/etc/", "%S", root+"/lib").Replace(string(unit))
	must(os.WriteFile(root+"/etc/systemd/system/onced.service", []byte(moved), 0o600))
	assertDirs(nil, "/lib/onced", "/lib/onced-backups")
	assertDirs(nil, "/flag", "/lib/onced-backups", "--data-dir", root+"/flag")
	assertDirs([]string{"ONCED_BACKUP_DIR=" + root + "/variable"}, "/lib/onced", "/variable")

	must(os.MkdirAll(root+"/etc/onced/data", 0o700))
	must(os.WriteFile(root+"/etc/onced/data/identity.json", []byte("even if it is damaged"), 0o600))
	assertDirs(nil, "/etc/onced/data", "/etc/onced/backups")

	must(os.WriteFile(root+"/etc/onced/onced.toml", []byte("upstream = 'http://127.0.0.1:1'"), 0o600))
	if got := program.Run(t, nil, "", "config", "validate", "--config", root+"/etc/onced/onced.toml"); got.Code != cli.ExitRefused {
		t.Errorf("validate with a gateway's settings in the file of the node's unit: %+v, want exit code 78", got)
	}
}

func TestCommandsWarnIfTheUnitSetsADirectoryInAnotherWay(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	config, dropIns := root+"/etc/onced/onced.toml", root+"/etc/systemd/system/onced.service.d"
	program.Run(t, nil, "", "init", "--dir", root+"/etc", "onced=10.0.0.1").AssertExitAndOutput(t, cli.ExitOK)
	unit, err := os.ReadFile("../../deploy/systemd/onced.service")
	moved := strings.NewReplacer("/etc/", root+"/etc/", "%S", root+"/lib").Replace(string(unit))
	if err := errors.Join(err, os.MkdirAll(dropIns, 0o700),
		os.WriteFile(root+"/etc/systemd/system/onced.service", []byte(moved), 0o600),
		os.WriteFile(root+"/dirs.env", []byte("ONCED_DATA_DIR='/my data'\r\n"), 0o600),
		os.WriteFile(root+"/other.env", []byte("GOMEMLIMIT=1GiB\n"), 0o600)); err != nil {
		t.Fatal(err)
	}

	server := "ExecStart=\nExecStart=/usr/local/bin/onced server --config=" + config
	for dropIn, want := range map[string]string{
		server: "",
		server + " --data-dir " + root + "/lib/onced/": "",
		server + " --data-dir /mnt/a":                  "Give --data-dir /mnt/a",
		server + " \\\n --backup-dir=/mnt/b":           "Give --backup-dir /mnt/b",
		"EnvironmentFile=" + root + "/dirs.env":        "Give --data-dir '/my data'",
		"EnvironmentFile=" + root + "/other.env":       "",
		"EnvironmentFile=-" + root + "/none.env":       "",
		"EnvironmentFile=" + root:                      "which this command cannot", // even root cannot read a directory
	} {
		if err := os.WriteFile(dropIns+"/override.conf", []byte("[Service]\n"+dropIn+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, command := range []string{"validate", "show"} {
			got := program.Run(t, nil, "", "config", command, "--config", config)
			if warned := strings.Contains(got.Stderr, "onced.service"); warned != (want != "") ||
				!strings.Contains(got.Stderr, want) || !strings.Contains(got.Stdout, root+"/lib/onced") {
				t.Errorf("config %s with the drop-in %q: %+v, want the unit's Environment=, and the warning %q", command, dropIn, got, want)
			}
		}
		inService := program.Run(t, []string{"ONCED_DATA_DIR=/mnt/a"}, "", "config", "validate", "--config", config)
		withFlags := program.Run(t, nil, "", "config", "validate", "--config", config, "--data-dir", "/mnt/c", "--backup-dir", "/mnt/d")
		if said := inService.Stderr + withFlags.Stderr; strings.Contains(said, "onced.service") {
			t.Errorf("with the drop-in %q and directories that are given: %q, want no warning of the unit", dropIn, said)
		}
	}
}

// The unit runs what init makes, with the data where systemd has it.
func TestSystemdUnitFitsTheConfigThatInitWrites(t *testing.T) {
	t.Parallel()
	dir := t.TempDir() + "/made"
	if got := program.Run(t, nil, "", "init", "--dir", dir, "n1=10.0.0.1"); got.Code != cli.ExitOK {
		t.Fatalf("init: %+v, want exit code 0", got)
	}
	got := program.Run(t, []string{"ONCED_DATA_DIR=/var/lib/onced"}, "", "config", "validate", "--config", dir+"/n1/onced.toml")
	if got.Code != cli.ExitOK || !strings.Contains(got.Stdout, "API https://10.0.0.1:4747") || !strings.Contains(got.Stdout, "data in /var/lib/onced\n") {
		t.Errorf("config validate: %+v, want exit code 0, the node's API address and data in /var/lib/onced", got)
	}

	unit, err := os.ReadFile("../../deploy/systemd/onced.service")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"ExecStart=/usr/local/bin/onced server --config ", "RestartPreventExitStatus=70 78\n",
		"Environment=ONCED_DATA_DIR=%S/onced\n", "TimeoutStopSec=",
	} {
		if !strings.Contains(string(unit), line) {
			t.Errorf("the systemd unit lacks %q", line)
		}
	}

	// systemd looks into each directory that these name, and waits if that hangs.
	for line := range strings.Lines(string(unit)) {
		name, _, _ := strings.Cut(line, "=")
		waits := slices.Contains([]string{"StateDirectory", "ReadWritePaths", "BindPaths", "RequiresMountsFor"}, name)
		if waits && line != "StateDirectory=onced\n" {
			t.Errorf("a start must wait only for the data directory, but the unit has %s", line)
		}
	}
}

func TestReloadOfTheNodesUnitFailsOnlyForInvalidSettings(t *testing.T) {
	t.Parallel()
	unit, err := os.ReadFile("../../deploy/systemd/onced.service")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	reload := regexp.MustCompile(`(?m)^ExecReload=(.*)`).FindStringSubmatch(string(unit))[1]
	reload = strings.NewReplacer("/usr/local/bin/", "", "/etc/onced", dir, "$$", "$").Replace(reload)

	for _, c := range []struct {
		settings, credential string
		want                 int
	}{
		{"", "", cli.ExitOK},
		{"log-levl = 'info'", "", cli.ExitRefused},
		{"encryption-key-file = 'missing'", "", cli.ExitRefused},
		{"encryption-key-file = 'missing'", "/run/credentials/test.service/hidden", cli.ExitOK},
		{"", dir + "/missing", cli.ExitRefused},
	} {
		if err := os.WriteFile(dir+"/onced.toml", []byte(c.settings), 0o600); err != nil {
			t.Fatal(err)
		}
		p := nodetest.StartProgram(t, "env", "ONCED_DATA_DIR="+dir+"/data", "ONCED_ENCRYPTION_KEY_FILE="+c.credential, "sh", "-c", reload)
		if got := clitest.AwaitProcessResult(p); got.Code != c.want {
			t.Errorf("reload with %q and the credential %q: %+v, want exit code %d", c.settings, c.credential, got, c.want)
		}
	}
}

func TestCommandsRefuseAnArchiveEnvThatTheyCannotUse(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"\nexport ONCED_ARCHIVE=/hush": "line 2", "ONCED_ARCHIVE=hush": "relative directory"} {
		config := clitest.WriteConfigWithArchiveEnv(t, text)
		for _, command := range []string{"server --http-addr=none", "recover", "backup restore - --dry-run", "config validate"} {
			got := program.Run(t, nil, "", append(strings.Fields(command), "--config", config)...)
			if got.Code != cli.ExitRefused || !strings.Contains(got.Stderr, want) || strings.Contains(got.Stderr, "hush") {
				t.Errorf("%s with %q: %+v, want a refusal with %q, and without the value", command, text, got, want)
			}
		}
	}
}
