package setup

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const cleanArchiveFile = "# payments\nONCED_ARCHIVE='s3://acme/payments?region=eu-west-1&endpoint=https://s3.example'\n\nAWS_SECRET_ACCESS_KEY=hush/hush+=\n"

func readArchiveText(t *testing.T, text string) (string, error) {
	name := filepath.Join(t.TempDir(), "archive.env")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	got, err := readArchiveEnvFlag(name)
	return string(got), err
}

func TestArchiveFileFromWindowsReadsLikeACleanOne(t *testing.T) {
	t.Parallel()
	for _, text := range []string{cleanArchiveFile, "\ufeff" + strings.ReplaceAll(cleanArchiveFile, "\n", "\r\n")} {
		if got, err := readArchiveText(t, text); got != cleanArchiveFile {
			t.Errorf("reading %q: got %q (%v), want %q", text, got, err, cleanArchiveFile)
		}
	}
}

func TestArchiveFileIsRefusedWithoutShowingASecret(t *testing.T) {
	t.Parallel()
	const archive = "ONCED_ARCHIVE=/mnt/archive\n"
	for text, want := range map[string]string{
		"":                                                       "does not set ONCED_ARCHIVE",
		"AWS_SECRET_ACCESS_KEY=hush":                             "does not set ONCED_ARCHIVE",
		archive + "ONCED_ARCHIVE=":                               "does not set ONCED_ARCHIVE",
		archive + "export AWS_SECRET=hush":                       "line 2",
		archive + "AWS_SECRET = hush":                            "line 2",
		archive + "AWS_SECRET=hush # old":                        "line 2",
		archive + `AWS_SECRET="hush$1"`:                          "line 2",
		archive + "AWS_SECRET=“hush”":                            "curly quotes",
		"ONCED_ARCHIVE=archive":                                  "relative directory",
		"ONCED_ARCHIV=/mnt/hush":                                 "did you mean ONCED_ARCHIVE?",
		archive + "ONCED_ARCHIVE_KEPP=72h":                       "did you mean ONCED_ARCHIVE_KEEP?",
		archive + "onced_archive_keep=72h":                       "did you mean ONCED_ARCHIVE_KEEP?",
		"ONCED_ARCHIVE=s3://acme\nAWS_ENDPOINT_URL=hush.example": "must be https://host",
		archive + "hush":                                         "line 2",
		"# hush \\\n" + archive:                                  "line 1",
		"# hush\rONCED_ARCHIVE=/mnt/archive\r":                   "CR alone",
		"ONCED_ARCHIVE=s3://acme?region=a&hush":                  "line 1",
		"ONCED_ARCHIVE=s3://id:hush@acme":                        "contains credentials",
		"ONCED_ARCHIVE=/var/lib/onced/archive":                   "would be lost",
		archive + "ONCED_ARCHIVE_KEEP='a while'":                 "use a duration",
	} {
		_, err := readArchiveText(t, text)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("reading %q: error = %v, want one with %q and without the secret", text, err, want)
		}
	}
}

func TestArchiveFileIsCheckedWithoutTheShellsVariables(t *testing.T) {
	t.Setenv("AWS_ENDPOINT_URL", "no URL")
	if _, err := readArchiveText(t, "ONCED_ARCHIVE=s3://acme"); err != nil {
		t.Errorf("error = %v, want none", err)
	}
}

func FuzzAShellReadsAnAcceptedValueInTheSameWay(f *testing.F) {
	for _, value := range []string{"a/b+=", `'a "b" $c\'`, `"a 'b' &c"`, "~", "a:~", "#*?[a]{b,c}!", "a&b", "'a'b", "ä"} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		line := "VALUE=" + value
		variables, err := parsePortableAssignments([]byte(line))
		if err != nil || strings.Contains(value, "\n") {
			return
		}
		// Without a PATH, and in an empty folder, a line that is wrongly accepted finds no program.
		shell := exec.Command("sh", "-c", line+"\nprintf %s \"$VALUE\"")
		shell.Dir, shell.Env = t.TempDir(), []string{"PATH=/nonexistent", "HOME=/nonexistent"}
		if got, err := shell.Output(); err != nil || string(got) != variables["VALUE"] {
			t.Errorf("a shell reads %q as %q (%v), want %q", line, got, err, variables["VALUE"])
		}
	})
}
