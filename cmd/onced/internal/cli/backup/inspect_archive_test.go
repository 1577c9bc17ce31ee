package backup

import "testing"

func TestArchiveRemovalCommandLine(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		"/mnt/my archive": "rm -r '/mnt/my archive/c0ffee'",
		"s3://backups":    "aws s3 rm --recursive 's3://backups/c0ffee/'",
		"s3://backups/onced/?endpoint=https://s3.example&region=r": "aws s3 rm --recursive 's3://backups/onced/c0ffee/' --endpoint-url 'https://s3.example' --region r",
	} {
		if got := archiveRemovalCommandLine(url, "c0ffee"); got != want {
			t.Errorf("archiveRemovalCommandLine(%q) = %q, want %q", url, got, want)
		}
	}
}
