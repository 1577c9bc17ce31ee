package hostinstall

import (
	"flag"
	"os"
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

// test/compat checks that the list has every unit of the history.
func TestAUnitFromBeforeChecksumsIsKnown(t *testing.T) {
	t.Parallel()
	unit, err := os.ReadFile("testdata/onced-0.1.0.unit")
	if err != nil {
		t.Fatal(err)
	}
	if known, own := isUneditedUnit(string(unit)), findOwnUnitLines(Node, string(unit)); !known || own != nil {
		t.Errorf("the unit of 0.1.0: known = %v with the own lines %q, want it known, with none", known, own)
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
