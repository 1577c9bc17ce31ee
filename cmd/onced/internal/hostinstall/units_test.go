package hostinstall

import (
	"flag"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const repositoryRoot = "../../../.."

var update = flag.Bool("update", false, "renew the checksums in deploy/systemd, and copy the units into units/")

func stampUnit(unit string) string {
	body, _ := splitUnitChecksum(unit)
	return body + "\n" + checksumPrefix + computeUnitChecksum(body) + "\n"
}

func TestEmbeddedUnitsAreThoseOfDeploy(t *testing.T) {
	for _, s := range allServices {
		source := repositoryRoot + "/deploy/systemd/" + s.unitName()
		text, err := os.ReadFile(source)
		if err != nil {
			t.Fatal(err)
		}

		want := stampUnit(string(text))
		if *update {
			for _, file := range []string{source, "units/" + s.unitName()} {
				if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
					t.Fatal(err)
				}
			}
		} else if string(text) != want || s.releasedUnit() != want {
			t.Errorf("%s has changed: run go test ./cmd/onced/internal/hostinstall -run TestEmbeddedUnits -update", s.unitName())
		}
	}
}

func runGit(t *testing.T, args ...string) string {
	t.Helper()
	out, err := exec.Command("git", append([]string{"-C", repositoryRoot}, args...)...).Output()
	if err != nil {
		t.Fatalf("git %v: %v", args, err)
	}
	return string(out)
}

// Any commit may be installed somewhere.
func TestEveryCommittedUnitIsKnown(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for change := range strings.Lines(runGit(t, "log", "--format=", "--raw", "--no-renames", "--diff-filter=AM", "--", "deploy/systemd", "scripts/systemd")) {
		fields := strings.Fields(change)
		file, blob := fields[len(fields)-1], fields[3]
		for _, s := range allServices {
			if !strings.HasSuffix(file, "/"+s.unitName()) {
				continue
			}
			unit := runGit(t, "show", blob)
			if !isUneditedUnit(unit) {
				t.Errorf("%s, blob %s: counts as edited, want its checksum in units/former-checksums.txt", file, blob)
			}
			if own := findOwnUnitLines(s, unit); own != nil {
				t.Errorf("%s, blob %s: own lines = %q, want them in units/former-lines.txt", file, blob, own)
			}
		}
	}
}

func TestEditsOfAUnitAreFound(t *testing.T) {
	t.Parallel()
	unit := Node.releasedUnit()
	replace := func(old, text string) string { return strings.Replace(unit, old, text, 1) }
	for _, c := range []struct {
		name, unit string
		edited     bool
		own        []string
	}{
		{"as released", unit, false, nil},
		{"saved on Windows", "\ufeff" + strings.ReplaceAll(unit, "\n", "\r\n"), false, nil},
		{"without the last line end", strings.TrimSpace(unit), false, nil},
		{"of a later release", stampUnit(replace("RestartSec=2", "RestartSec=3")), false, []string{"[Service]", "RestartSec=3"}},
		{"another value", replace("RestartSec=2", "RestartSec=3"), true, []string{"[Service]", "RestartSec=3"}},
		{"an optional line", replace("#Environment=GOMEM", "Environment=GOMEM"), true, []string{"[Service]", "Environment=GOMEMLIMIT=1GiB"}},
		{"lines after the checksum", unit + "Alias=a.service\n[Unit]\nAfter=b\n", true, []string{"[Install]", "Alias=a.service", "[Unit]", "After=b"}},
		{"a removed line", replace("ProtectHome=yes\n", ""), true, nil},
		{"a comment", "# ours\n" + unit, true, nil},
	} {
		if edited, own := !isUneditedUnit(c.unit), findOwnUnitLines(Node, c.unit); edited != c.edited || !slices.Equal(own, c.own) {
			t.Errorf("%s: edited = %v with the lines %q, want %v with %q", c.name, edited, own, c.edited, c.own)
		}
	}
}
