package clusterdir

import (
	"os"
	"path/filepath"
	"testing"
)

func TestAdminEnvGetsTheLineageAndKeepsItsOtherLines(t *testing.T) {
	t.Parallel()
	const ca, set = "export ONCED_CA_FILE=ca.crt\n", "export ONCED_LINEAGE=c0ffee\n"
	for _, tc := range []struct{ text, lineage, want string }{
		{ca + "unset ONCED_LINEAGE\nunset x\n", "", ca + set + "unset x\n"},
		{ca + "# ONCED_LINEAGE=beef", "", ca + "# ONCED_LINEAGE=beef\n" + set},
		{ca + "export ONCED_LINEAGE='beef' # mine\n", "beef", ca + set},
		{ca + "unset ONCED_LINEAGE\nexport ONCED_LINEAGE=beef\n", "beef", ca + set + set},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "env.sh"), []byte(tc.text), 0o600); err != nil {
			t.Fatal(err)
		}
		env := FindAdminEnv(filepath.Join(dir, "ca.crt"))
		if got := env.Lineage(); got != tc.lineage {
			t.Errorf("the lineage of %q = %q, want %q", tc.text, got, tc.lineage)
		}

		err := env.SetLineage("c0ffee")
		if got, _ := os.ReadFile(string(env)); err != nil || string(got) != tc.want {
			t.Errorf("%q with a lineage = %q, %v, want %q", tc.text, got, err, tc.want)
		}
	}
}

func TestAnotherProgramsEnvFileIsNoAdminEnv(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "env.sh"), []byte("export PORT=80\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if env := FindAdminEnv(filepath.Join(dir, "ca.crt")); env != "" {
		t.Errorf("FindAdminEnv = %q, want none", env)
	}
}
