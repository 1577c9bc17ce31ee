package gatewayserver

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/onced/onced/client"
)

// validateConfigText validates a file, compares it with itself, and returns the warnings.
func validateConfigText(t *testing.T, text string, allowMissingFiles bool) (string, error) {
	t.Helper()
	source := writeConfigSource(t, "upstream = 'https://127.0.0.1:1'\nendpoints = ['https://127.0.0.1:2']\n"+text)
	source.AllowMissingFiles = allowMissingFiles
	source.Token = func(file string) client.Option {
		if file == "" {
			return client.WithToken("")
		}
		return client.WithTokenFile(file)
	}
	c, err := loadAllowingMissingSettings(source)
	if err != nil {
		return "", err
	}

	var log strings.Builder
	if _, err := c.Validate(slog.New(slog.NewTextHandler(&log, nil))); err != nil {
		return "", err
	}
	_, err = c.CompareWithFile(source.File)
	return log.String(), err
}

func TestValidate_MissingSecretIsAWarningOnlyIfThatIsAllowed(t *testing.T) {
	t.Chdir(t.TempDir())
	const certificateWithoutKey = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
	for name, text := range map[string]string{"public/tls.crt": certificateWithoutKey, "empty/tls.crt": "", "empty/tls.key": ""} {
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for setting, otherLines := range map[string]string{
		"token-file": "", "ca-file": "", "client-cert": "", "tls-dir": "", "upstream-ca-file": "", "upstream-client-cert": "",
		"probe-token-file": "probe = '/orders/{key}'\n", "probe-header-file": "probe = '/orders/{key}'\n",
		"secret-file": "preset = 'standard-webhook'\n",
	} {
		missing, invalid := []string{"absent"}, "empty/tls.crt"
		switch setting {
		case "client-cert", "upstream-client-cert":
			missing = append(missing, "public/tls.crt")
		case "tls-dir":
			missing, invalid = append(missing, "public"), "empty"
		}

		for _, name := range missing {
			text := otherLines + setting + " = '" + name + "'\n[[routes]]\npath = '/a'\n[[routes]]\npath = '/b'\nnamespace = 'b'"
			if log, err := validateConfigText(t, text, true); err != nil || strings.Count(log, "does not exist here") != 1 || !strings.Contains(log, setting+": ") {
				t.Errorf("%s = %s: error = %v and log = %q, want one warning that names the setting", setting, name, err, log)
			}
			if _, err := validateConfigText(t, text, false); err == nil {
				t.Errorf("%s = %s is accepted for a gateway that is to serve", setting, name)
			}
		}
		if _, err := validateConfigText(t, otherLines+setting+" = '"+invalid+"'", true); err == nil {
			t.Errorf("%s: an empty file is accepted", setting)
		}
	}
}
