package backup

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/internal/archive/restore"
)

// A shell makes these of an archive.env that lacks quotes, or has Windows line ends.
func TestBackupErrorsNameAnEmptyPathOrACarriageReturn(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	saved := filepath.Join(dir, "named\r") // a file that has such a name still opens
	clitest.RequireNoError(t, os.WriteFile(saved, []byte(clitest.BackupWithCommittedKey(t, time.Now())), 0o600))
	restore := []string{"backup", "restore", "--data-dir", filepath.Join(dir, "data")}
	for arg, want := range map[string]string{
		"":                     "is empty",
		dir + "\r":             "carriage return",
		"file://" + dir + "\r": "carriage return",
		"s3://acme-onced/payments?endpoint=http://127.0.0.1:1&region=eu-west-1\r": "carriage return",
	} {
		for _, command := range [][]string{
			restore, slices.Concat(restore, []string{"--until", "7"}), {"backup", "inspect"}, {"backup", "verify"}, {"backup", "diff", saved},
		} {
			if got := program.Run(t, nil, "", append(slices.Clone(command), arg)...); got.Code == cli.ExitOK || !strings.Contains(got.Stderr, want) {
				t.Errorf("%v %q: %+v, want a failure with %q", command, arg, got, want)
			}
		}
	}
}

func TestArchiveErrorsNameTheCauseButNoSecret(t *testing.T) {
	const secret = "a-secret-of-twenty-letters"
	t.Setenv("AWS_ACCESS_KEY_ID", "operator")
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, code := http.StatusForbidden, "SignatureDoesNotMatch"
		if strings.HasPrefix(r.URL.Path, "/missing") {
			status, code = http.StatusNotFound, "NoSuchBucket"
		}
		w.Header().Set("Content-Type", "application/xml")
		w.Header().Set("X-Amz-Request-Id", "1")
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, secret)
	}))
	defer server.Close()

	at := "?region=us-east-1&endpoint=" + server.URL
	for url, says := range map[string]string{
		"s3://backups/onced" + at:                      "secret access key",
		"s3://missing/onced" + at:                      "the bucket missing does not exist",
		"s3://operator:" + secret + "@backups/x" + at:  "it contains credentials",
		"ftp://operator:" + secret + "@backups/onced":  "URL is not valid",
		"s3:/operator:" + secret + "@backups/x" + at:   "URL is not valid",
		"file://" + filepath.Join(t.TempDir(), "none"): "there is no archive at",
	} {
		for _, got := range []clitest.Result{
			mustFailToRestore(t, url),
			program.Run(t, nil, "", "backup", "verify", url),
			program.Run(t, nil, "", "backup", "inspect", url),
		} {
			if got.Code == cli.ExitOK || !strings.Contains(got.Stderr, says) || strings.Contains(got.Stdout+got.Stderr, secret) {
				t.Errorf("a backup command with a bad archive URL: %+v, want a failure with %q and without the secret",
					got, says)
			}
		}
	}
}

func TestFormatRestoreProgress(t *testing.T) {
	t.Parallel()
	for want, got := range map[string]string{
		"fetching the base: 20 MB of 80 MB (25%)":         formatRestoreProgress(restore.Fetching, 20e6, 80e6),
		"replaying the log: 1,000 of 2,000 entries (50%)": formatRestoreProgress(restore.Replaying, 1000, 2000),
		"checking its records: 0 of 0 records (0%)":       formatRestoreProgress(restore.Checking, 0, 0),
	} {
		if got != want {
			t.Errorf("formatRestoreProgress = %q, want %q", got, want)
		}
	}
}
