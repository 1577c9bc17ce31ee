package watch

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
)

func TestAuditExportRefusesAnUnusableCursorFile(t *testing.T) {
	t.Parallel()
	n := newAuditTrailNode(t)
	all := n.cancelKeysToAddEntries("order", 2)
	if code, content := n.appendExportToFile(n.cursorFile); code != cli.ExitUsage || content != "" {
		t.Errorf("audit export into its own cursor file: exit code %d, wrote %q; want 2 and nothing written",
			code, content)
	}

	n.assertNextExportPrints(all, "") // the file is empty
	saved, _ := os.ReadFile(n.cursorFile)
	write := func(text string) {
		if err := os.WriteFile(n.cursorFile, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("\ufeff" + strings.ReplaceAll(string(saved), "\n", "\r\n\r\n"))
	n.assertNextExportPrints(nil, "")

	for _, other := range []string{"17", "{}", string(saved[:20]), `{"sequence":2,"time":"t","action":"cancel","clusterId":"first"}`} {
		write(other)
		got := program.Run(t, nil, "", n.exportArgs()...)
		if kept, _ := os.ReadFile(n.cursorFile); got.Code != cli.ExitUsage || !strings.Contains(got.Stderr, "not a cursor") || string(kept) != other {
			t.Errorf("audit export with the cursor %s: %+v, and the file has %s; want it refused and unchanged",
				other, got, kept)
		}
	}

	for path, want := range map[string]string{
		t.TempDir(): "not a regular file",
		filepath.Join(t.TempDir(), "missing", "cursor"): "cannot be written",
		"": "is empty",
	} {
		n.cursorFile = path
		if got := program.Run(t, nil, "", n.exportArgs()...); got.Code == cli.ExitOK || got.Stdout != "" || !strings.Contains(got.Stderr, want) {
			t.Errorf("audit export with the cursor file %q: %+v, want no entries and a failure with %q",
				path, got, want)
		}
	}
}
