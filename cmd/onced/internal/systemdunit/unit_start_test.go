package systemdunit

import (
	"io/fs"
	"reflect"
	"strings"
	"testing"
)

func TestResolveStartAppliesDropInsAndEnvironmentFiles(t *testing.T) {
	t.Parallel()
	const unit = `[Service]
User=onced
ExecStart=/bin/old
Environment=DATA=%S/onced "TWO=a b" OVER=unit
EnvironmentFile=-/missing
EnvironmentFile=/archive.env
# A comment ends with its line \
Environment=KEYS=%d/keys
#SetCredential=a:b

[Service]
SupplementaryGroups=ssl-cert
LoadCredentialEncrypted=keys:/srv/keys.cred
ExecStart=
ExecStart=/bin/onced server \
  --data-dir=${DATA}/x $TWO
`
	const file = "# NO=1\nURL='s3://b/p?a=1&b=2'\n OVER = file \nQUOTED=\"x\nNO=2\"\n"
	want := Start{
		Command: []string{"/bin/onced", "server", "--data-dir=/var/lib/onced/x", "a", "b"},
		Variables: map[string]string{
			"DATA": "/var/lib/onced", "TWO": "a b", "OVER": "file", "KEYS": "/run/credentials/onced.service/keys",
			"URL": "s3://b/p?a=1&b=2", "QUOTED": "x\nNO=2",
		},
		UserAndGroups: []string{"onced", "ssl-cert"}, HasCredentials: true, SealedFiles: []string{"keys:/srv/keys.cred"},
		NamedFiles: []string{"/run/credentials/onced.service/keys", "/var/lib/onced", "/srv/keys.cred", "/missing", "/archive.env"},
	}
	read := func(path string) ([]byte, error) {
		if path == "/missing" {
			return nil, fs.ErrNotExist
		}
		return []byte(strings.Replace(file, " \n", "\r\n", 1)), nil
	}

	for _, text := range []string{unit, strings.ReplaceAll(unit, "\n", "\r\n")} {
		if got, err := resolveStartOfText("onced.service", text, read); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("start = %#v, error = %v; want %#v", got, err, want)
		}
	}
	if _, err := resolveStartOfText("onced.service", "EnvironmentFile=/missing", read); err == nil {
		t.Error("a required file that is missing: no error, want one")
	}
}

func TestEnvironmentFileMayHaveAnyLineEnding(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"\n", "\r\n", "\r"} {
		got := ParseEnvironmentFile("# note" + end + "A='1'" + end + "B=2" + end + "C=3" + end)
		if want := (map[string]string{"A": "1", "B": "2", "C": "3"}); !reflect.DeepEqual(got, want) {
			t.Errorf("with the line ending %q: %v, want %v", end, got, want)
		}
	}
}

func FuzzParseEnvironmentFile(f *testing.F) {
	f.Add("s3://b?a=1\nB=\"2\"#\\")
	f.Fuzz(func(t *testing.T, value string) {
		value = strings.ReplaceAll(value, "'", "")
		want := map[string]string{"A": value, "Z": "1"}
		if got := ParseEnvironmentFile("A='" + value + "'\nZ=1\n"); !reflect.DeepEqual(got, want) {
			t.Errorf("variables = %q, want %q", got, want)
		}
	})
}
