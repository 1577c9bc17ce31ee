package cli

import "testing"

func TestAPITokenFromTheEnvironmentIsTrimmed(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][2]string{"secret\r\n": {"secret", ""}, " \n": {"", "file"}} {
		a := &App{Environ: []string{"ONCED_TOKEN=" + text, "ONCED_TOKEN_FILE=file"}}
		if token, file := a.apiTokenSource(""); [2]string{token, file} != want {
			t.Errorf("with ONCED_TOKEN=%q: API token %q and file %q, want %q", text, token, file, want)
		}
	}
}
