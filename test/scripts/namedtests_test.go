package scripts_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestNamedTestsScriptFailsUnlessEachTestPasses(t *testing.T) {
	t.Parallel()
	script, err := filepath.Abs("../../scripts/check/named-tests.sh")
	if err != nil {
		t.Fatal(err)
	}

	module := t.TempDir()
	for name, text := range map[string]string{
		"go.mod": "module sample\n",
		"sample_test.go": `package sample
			import "testing"
			func TestPasses(t *testing.T) {}
			func TestPassesToo(t *testing.T) {}
			func TestSkips(t *testing.T) { t.Skip() }
			func TestFails(t *testing.T) { t.Fail() }`,
	} {
		if err := os.WriteFile(filepath.Join(module, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for names, complaint := range map[string]string{
		"TestPasses\nTestPassesToo": "",
		"TestPasses TestRenamed":    "TestRenamed did not run",
		"TestSkips":                 "TestSkips did not run",
		"TestPasses TestFails":      "FAIL: TestFails",
		"":                          "usage",
	} {
		out, err := exec.Command(script, names, "-C", module, "-vet=off", ".").CombinedOutput()
		if (err != nil) != (complaint != "") || !strings.Contains(string(out), complaint) {
			t.Errorf("named-tests.sh %q: error = %v, want the complaint %q, or success if that is empty\n%s",
				names, err, complaint, out)
		}
	}
}
