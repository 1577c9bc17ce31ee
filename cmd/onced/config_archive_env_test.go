package main

import (
	"os"
	"strings"
	"testing"
)

func writeConfigWithArchiveEnv(t *testing.T, archiveEnv string) (configFile string) {
	dir := t.TempDir()
	for name, text := range map[string]string{"/onced.toml": "data-dir = 'data'\n", "/archive.env": archiveEnv} {
		if err := os.WriteFile(dir+name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir + "/onced.toml"
}

func TestConfigReadsTheArchiveEnvBesideIt(t *testing.T) {
	t.Parallel()
	const file = "# payments\r\nONCED_ARCHIVE='/mnt/a'\r\nONCED_ARCHIVE_KEEP = 72h\r\n"
	for _, c := range []struct{ name, file, variable, flag, archive, keep string }{
		{"only the file", file, "", "", "/mnt/a", "72h"},
		{"an empty variable", file, "ONCED_ARCHIVE=", "", "/mnt/a", "72h"},
		{"the same archive", file, "ONCED_ARCHIVE=/mnt/a", "", "/mnt/a", "72h"},
		{"a variable wins", file, "ONCED_ARCHIVE_KEEP=5h", "", "/mnt/a", "5h"},
		{"another archive", file, "ONCED_ARCHIVE=/mnt/b", "", "/mnt/b", "48h"},
		{"no archive", file, "", "--archive=", "", "48h"},
		{"an archive that is turned off", "#ONCED_ARCHIVE=/mnt/a", "", "", "", "48h"},
		{"a file that a shell has read", "export ONCED_ARCHIVE=/mnt/a", "ONCED_ARCHIVE=/mnt/a", "", "/mnt/a", "48h"},
	} {
		args := append([]string{"config", "show", "--config", writeConfigWithArchiveEnv(t, c.file)}, strings.Fields(c.flag)...)
		got := runCommand(t, strings.Fields(c.variable), "", args...)
		if want := "\narchive = \"" + c.archive + "\"\narchive-keep = \"" + c.keep + "\"\n"; !strings.Contains(got.stdout, want) {
			t.Errorf("%s: %+v, want %q", c.name, got, want)
		}
	}
}

func TestCommandsRefuseAnArchiveEnvThatTheyCannotUse(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"\nexport ONCED_ARCHIVE=/hush": "line 2", "ONCED_ARCHIVE=hush": "relative directory"} {
		config := writeConfigWithArchiveEnv(t, text)
		for _, command := range []string{"server --http-addr=none", "recover", "backup restore - --dry-run", "config validate"} {
			got := runCommand(t, nil, "", append(strings.Fields(command), "--config", config)...)
			if got.code != exitRefused || !strings.Contains(got.stderr, want) || strings.Contains(got.stderr, "hush") {
				t.Errorf("%s with %q: %+v, want a refusal with %q, and without the value", command, text, got, want)
			}
		}
	}
}

func TestArchiveEnvReplacesTheShellsCredentials(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "mine")
	t.Setenv("AWS_SESSION_TOKEN", "mine")
	config := writeConfigWithArchiveEnv(t, "ONCED_ARCHIVE=/mnt/a\nAWS_ACCESS_KEY_ID=archive")

	runCommand(t, []string{"ONCED_ARCHIVE=/mnt/a"}, "", "config", "show", "--config", config)
	if got := os.Getenv("AWS_ACCESS_KEY_ID"); got != "mine" {
		t.Errorf("in a shell that names the archive: key id = %q, want mine", got)
	}
	runCommand(t, nil, "", "config", "show", "--config", config)
	if id, session := os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SESSION_TOKEN"); id != "archive" || session != "" {
		t.Errorf("key id = %q, session token = %q; want archive, and none", id, session)
	}
}
