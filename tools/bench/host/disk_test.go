package host

import (
	"strings"
	"testing"
)

func TestTmpfsIsRefusedAndOtherFileSystemsAreNamed(t *testing.T) {
	if _, err := nameFileSystem("/x", 0x01021994); err == nil || !strings.Contains(err.Error(), "TMPDIR") {
		t.Errorf("naming tmpfs: error = %v, want a refusal that mentions TMPDIR", err)
	}
	for magic, want := range map[int64]string{0xEF53: "ext4", 1: "file system 0x1"} {
		if got, err := nameFileSystem("/x", magic); err != nil || got != want {
			t.Errorf("name of the file system %#x = %q, %v, want %q", magic, got, err, want)
		}
	}
}
