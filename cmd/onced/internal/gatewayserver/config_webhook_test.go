package gatewayserver

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestLoad_ValidatesWebhookSecretsAndKeys(t *testing.T) {
	t.Chdir(t.TempDir())
	const file, route = "secret-file = 's'\n", "[[routes]]\npreset = 'github-webhook'\n"
	for _, c := range [][3]string{
		{route + file, "\ufeff# since May\r\n a b \r\n\r\n##\r#c", `[] ["a b" "#c"]`},
		{route + file, " \n# none\n", "line 2: secret-file s: it has no secret"},
		{route + file, "a\x00b\x00", "UTF-8"},
		{route + file, "\xff\xfea\x00\r\x00\n\x00", `[] ["a"]`},
		{route + "secret-file = 'gone'", "a", "secret-file gone: no such file"},
		{route, "a", "secret-file is missing"},
		{file, "a", "without a preset"},
		{route + file + "[[routes]]\n" + file, "a", "line 5: secret-file: no signature"},
		{"key = ['header:X-Idempotency-Key']\n" + file + route, "a", `[] ["a"]`},
		{"key = ['body:/id']\n" + route + file, "a", "set for all routes"},
		{route + file + "key = ['body:/id']", "a", `[body:/id] ["a"]`},
		{"preset = 'webhook'\nkey = ['join:body:/a + query:b']", "a", `[join:body:/a + query:b] []`},
		{"preset = 'webhook'\n" + file, "a", "no signature is checked"},
		{"preset = 'webhook'\nkey = ['join:body:/a + b']", "a", `line 3: join: "b" is not header:NAME`},
	} {
		if err := os.WriteFile("s", []byte(c[1]), 0o600); err != nil {
			t.Fatal(err)
		}

		config, err := loadConfigText(t, "upstream = 'http://a.example'\n"+c[0])
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%v %q", config.rules[0].Keys, config.rules[0].Webhook.Secrets)
		}
		if !strings.Contains(got, c[2]) {
			t.Errorf("loading %q with the secret file %q: got %s, want %q in it", c[0], c[1], got, c[2])
		}
	}
}
