package scripts_test

import (
	"debug/buildinfo"
	"os/exec"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

func TestLicenseNoticesCoverEveryModule(t *testing.T) {
	t.Parallel()
	program := nodetest.BuildOnced(t)
	info, err := buildinfo.ReadFile(program)
	if err != nil || len(info.Deps) == 0 {
		t.Fatal("the program's build info lists no modules: ", err)
	}

	cmd := exec.Command("scripts/build/notices.sh", program)
	cmd.Dir = "../.." // the module that built the program
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("notices.sh failed: %v: %s", err, out[max(0, len(out)-500):])
	}

	for _, module := range info.Deps {
		if !strings.Contains(string(out), "\n==== "+module.Path+"@"+module.Version+": ") {
			t.Errorf("the notices lack the module %s", module.Path)
		}
	}
	for _, source := range []string{"github.com/hashicorp/raft", "github.com/hashicorp/go-immutable-radix", "github.com/hashicorp/raft-boltdb"} {
		if !strings.Contains(string(out), "It is at https://"+source+", ") {
			t.Errorf("nothing says where the source of %s is, as the MPL demands", source)
		}
	}
}
