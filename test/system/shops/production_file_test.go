package shops

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

// The page says to append a recipe, without its first three lines, to the file of onced gateway init.
func TestEachRecipeCanBeAppendedToTheGeneratedFile(t *testing.T) {
	endpoints := strings.Join(nodetest.Endpoints(nodetest.StartDevCluster(t)), ",")
	onced := func(dir string, args ...string) string {
		cmd := exec.Command(nodetest.BuildOnced(t), args...)
		cmd.Dir, cmd.Env = dir, []string{}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("onced %q: %v\n%s", args, err, out)
		}
		return string(out)
	}
	dir := t.TempDir()
	onced(dir, "ns", "set", "checkout", "--endpoints", endpoints)
	onced(dir, "gateway", "init", "shop-gateway", "--namespace", "checkout", "--upstream", "http://127.0.0.1:9", "--dir", ".", "--endpoints", endpoints)
	dir = filepath.Join(dir, "shop-gateway")
	generated, err := os.ReadFile(filepath.Join(dir, "gateway.toml"))
	if err != nil {
		t.Fatal(err)
	}

	recipes := 0
	for _, block := range slices.Concat(manual.Read(t, checkoutPage).Blocks(), manual.Read(t, singleShopsPage).Blocks()) {
		if block.Info != "toml" {
			continue
		}
		recipes++
		merged := string(generated) + strings.SplitAfterN(block.Text, "\n", 4)[3]
		alone := "endpoints = ['" + strings.ReplaceAll(endpoints, ",", "', '") + "']\n" + block.Text
		for name, text := range map[string]string{"recipe.toml": alone, "merged.toml": merged} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		out := onced(dir, "config", "validate", "--config", "merged.toml", "--against", "recipe.toml")
		if strings.Contains(strings.ToLower(out), "warn") {
			t.Errorf("the recipe in line %d is appended with a warning:\n%s", block.Line, out)
		}
	}
	if recipes < 5 {
		t.Errorf("found %d recipes, want at least five", recipes)
	}
}
