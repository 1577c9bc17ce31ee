package openapitest

import (
	"os/exec"
	"strings"
	"testing"
)

// A requirement in go.mod raises that module's version for everyone who imports the client.
func TestGoModDoesNotRequireKinOpenAPI(t *testing.T) {
	t.Parallel()
	out, err := exec.Command("go", "mod", "edit", "-print").Output()
	if err != nil || strings.Contains(string(out), "kin-openapi") {
		t.Errorf("go.mod must not require kin-openapi (%v)", err)
	}
}

// The binary must not contain test code.
func TestBinaryDoesNotLinkTheOpenAPIChecker(t *testing.T) {
	t.Parallel()
	out, err := exec.Command("go", "list", "-deps", "../../../cmd/...").Output()
	if err != nil {
		t.Fatal(err)
	}
	for dep := range strings.FieldsSeq(string(out)) {
		if strings.Contains(dep, "jsonschema") || strings.HasSuffix(dep, "/openapitest") {
			t.Errorf("the binary links %s, which is only for tests", dep)
		}
	}
}
