package systemdunit

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// installUnitWithDropIn writes the real unit and a drop-in below a new folder etc, and returns the unit's settings.
func installUnitWithDropIn(t testing.TB, dropIn string) (config string) {
	t.Helper()
	etc := filepath.Join(t.TempDir(), "etc")
	unit, err := os.ReadFile("../../../../deploy/systemd/onced.service")
	if err == nil {
		err = os.MkdirAll(etc+"/systemd/system/onced.service.d", 0o700)
	}
	if err == nil {
		err = os.WriteFile(etc+"/systemd/system/onced.service", []byte(strings.ReplaceAll(string(unit), "/etc", etc)), 0o600)
	}
	if err == nil {
		err = os.WriteFile(etc+"/systemd/system/onced.service.d/override.conf", []byte(dropIn), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return etc + "/onced/onced.toml"
}

func TestEnvironmentMergesTheUnitAndItsDropIns(t *testing.T) {
	t.Parallel()
	for dropIn, want := range map[string]string{
		"": "/var/lib/onced|/var/lib/onced-backups",
		"[Service]\r\nEnvironment = ONCED_BACKUP_DIR=/mnt/b\r\n":                    "/var/lib/onced|/mnt/b",
		"Environment=\"ONCED_DATA_DIR=/my data\" \\\n  'ONCED_BACKUP_DIR=/mnt/b'\n": "/my data|/mnt/b",
		"#Environment=ONCED_DATA_DIR=/srv\n":                                        "/var/lib/onced|/var/lib/onced-backups",
		"Environment=\n":                                                            "|",
		"ExecStart=\nExecStart=/bin/onced server --config /srv/other.toml\n":        "|",
	} {
		got := Environment(installUnitWithDropIn(t, dropIn))
		if dirs := got["ONCED_DATA_DIR"] + "|" + got["ONCED_BACKUP_DIR"]; dirs != want {
			t.Errorf("directories with the drop-in %q = %s, want %s", dropIn, dirs, want)
		}
	}
	other := filepath.Join(filepath.Dir(installUnitWithDropIn(t, "")), "drill.toml")
	for _, config := range []string{other, "", filepath.Join(t.TempDir(), "onced.toml")} {
		if got := Environment(config); got != nil {
			t.Errorf("Environment(%q) = %v, want nil, since no unit uses that file", config, got)
		}
	}
}

func FuzzWordsOfUnitDirective(f *testing.F) {
	f.Add("Environment=A=\"b c\" \\\n 'd\nEnvironment=\n")
	f.Fuzz(func(t *testing.T, unit string) {
		if got := wordsOfUnitDirective(unit+"\n\nEnvironment=\nEnvironment=A=b\n", "Environment"); len(got) != 1 || got[0] != "A=b" {
			t.Errorf("words of Environment after a reset = %q, want only A=b", got)
		}
	})
}
