package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestCommandsWarnThatArchiveEnvIsNotLoaded(t *testing.T) {
	t.Parallel()
	folder, url := t.TempDir(), t.TempDir()
	config, port := folder+"/onced.toml", freePortBlock(t, 1)
	write := func(file, text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	warns := func(want bool, environ []string, flags ...string) {
		t.Helper()
		for _, command := range [][]string{{"recover"}, {"backup", "restore", "-", "--dry-run"}} {
			got := runCommand(t, environ, "", slices.Concat(command, []string{"--config", config}, flags)...)
			if strings.Contains(got.stderr, "only the service reads "+folder+"/archive.env") != want {
				t.Errorf("%s: %+v, want a warning about archive.env: %t", command, got, want)
			}
		}

		// A file is no data directory, so the node ends after its warnings.
		server := []string{
			"server", "--config", config, "--data-dir", config,
			"--http-addr", fmt.Sprint("127.0.0.1:", port), "--peer-addr", fmt.Sprint("127.0.0.1:", port+1),
		}
		got := runCommand(t, environ, "", slices.Concat(server, flags)...)
		if strings.Contains(got.stderr, "does not archive, although "+folder+"/archive.env") != want {
			t.Errorf("server: %+v, want a warning about archive.env: %t", got, want)
		}
	}

	write(config, "data-dir = 'data'\n")
	warns(false, nil)
	write(folder+"/archive.env", "ONCED_ARCHIVE="+url+"\n")
	warns(true, nil)
	warns(false, []string{"ONCED_ARCHIVE=" + url})
	warns(false, nil, "--archive", "")
}
