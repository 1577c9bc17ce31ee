package serve

import (
	"os"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
)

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
		args := append([]string{"config", "show", "--config", clitest.WriteConfigWithArchiveEnv(t, c.file)}, strings.Fields(c.flag)...)
		got := program.Run(t, strings.Fields(c.variable), "", args...)
		if want := "\narchive = \"" + c.archive + "\"\narchive-keep = \"" + c.keep + "\"\n"; !strings.Contains(got.Stdout, want) {
			t.Errorf("%s: %+v, want %q", c.name, got, want)
		}
	}
}

func TestArchiveEnvReplacesTheShellsCredentials(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "mine")
	t.Setenv("AWS_SESSION_TOKEN", "mine")
	config := clitest.WriteConfigWithArchiveEnv(t, "ONCED_ARCHIVE=/mnt/a\nAWS_ACCESS_KEY_ID=archive")

	program.Run(t, []string{"ONCED_ARCHIVE=/mnt/a"}, "", "config", "show", "--config", config)
	if got := os.Getenv("AWS_ACCESS_KEY_ID"); got != "mine" {
		t.Errorf("in a shell that names the archive: key id = %q, want mine", got)
	}
	program.Run(t, nil, "", "config", "show", "--config", config)
	if id, session := os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SESSION_TOKEN"); id != "archive" || session != "" {
		t.Errorf("key id = %q, session token = %q; want archive, and none", id, session)
	}
}
