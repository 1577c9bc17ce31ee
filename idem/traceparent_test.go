package idem

import (
	"strings"
	"testing"
)

func TestIsTraceparent(t *testing.T) {
	t.Parallel()
	const good = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	if !IsTraceparent(good) {
		t.Error("the example of the standard is refused")
	}
	for _, bad := range []string{
		"", good[1:], good + "0", strings.ToUpper(good), strings.ReplaceAll(good, "-", "_"), "ff" + good[2:],
		"00-" + strings.Repeat("0", 32) + good[35:], good[:36] + strings.Repeat("0", 16) + good[52:],
	} {
		if IsTraceparent(bad) {
			t.Errorf("IsTraceparent accepts the malformed %q", bad)
		}
	}
}
