package errcode

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/onced/onced/idem"
)

// errorCodeSources says how a code is made in each part of the product.
var errorCodeSources = []struct {
	dir     string
	pattern *regexp.Regexp
	atGuard bool
}{
	{"idem", goErrorCodePattern, false},
	{"fsm", goErrorCodePattern, false},
	{"cluster", goErrorCodePattern, false},
	{"httpapi", goErrorCodePattern, false},
	{"cmd/onced/internal/server", goErrorCodePattern, false},
	{"cmd/onced/internal/gatewayserver", goErrorCodePattern, true},
	{"gateway", goErrorCodePattern, true},
	{"clients/python/onced/_guard", regexp.MustCompile(`"([a-z_]+)": \([45]\d\d, `), true},
	{"clients/typescript/src/guard", regexp.MustCompile(`([a-z_]+): \[[45]\d\d, `), true},
}

var goErrorCodePattern = regexp.MustCompile(`(?:(?: |idem\.)Code +=|Error\{\s*Code:|\bCode\() *"([a-z_]+)"`)

func TestEveryCodeThatTheProductSendsIsInTheTable(t *testing.T) {
	found := map[idem.Code]bool{}
	for _, s := range errorCodeSources {
		err := filepath.WalkDir(filepath.Join("../..", s.dir), func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || strings.Contains(path, "test") {
				return err
			}
			text, err := os.ReadFile(path)
			for _, m := range s.pattern.FindAllSubmatch(text, -1) {
				code := idem.Code(m[1])
				if found[code] = true; s.atGuard && AtGuard(code) == nil || !s.atGuard && AtNode(code) == nil {
					t.Errorf("%s has the code %s, and the table has no response for it", path, code)
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, e := range All {
		if !found[e.Code] {
			t.Errorf("the table has the code %s, which no part of the product sends", e.Code)
		}
	}
}

func TestEveryErrorCodeHasOneCompleteEntry(t *testing.T) {
	if len(byCode) != len(All) {
		t.Error("a code has two entries")
	}
	for _, e := range All {
		if e.Exit == 0 || e.Status() < 400 || !strings.HasSuffix(e.Causes, ".") || !strings.HasSuffix(e.Remedy, ".") {
			t.Errorf("the entry %+v lacks an exit code, an error status, or a sentence for its causes or remedy", e)
		}
		if n := e.Node; n != nil && (n.Title == "" || n.Detail == "" && e.Code != idem.CodeInvalidRequest || e.Code.Retryable() != (n.RetryAfter > 0)) {
			t.Errorf("%s: incomplete, or retryable and Retry-After disagree: %+v", e.Code, n)
		}
	}
}
