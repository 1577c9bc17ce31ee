package repotest

import (
	"regexp"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/manual"
)

// The tests of the runbooks have only one user, so they cannot notice a file that its reader may not open.
func TestDocumentedFileOwnersMatchTheSystemdUnits(t *testing.T) {
	folder := regexp.MustCompile(`/(?:etc|var/lib)/(onced[\w-]*)`)
	owner := regexp.MustCompile(`(?:install.* -o|chown(?: -R)?|sudo -u) ([\w-]+)`)

	users := map[string]string{}
	for _, unit := range readRepoFilesMatching(t, regexp.MustCompile(`onced(-gateway)?\.service$`)) {
		users[folder.FindStringSubmatch(unit)[1]] = regexp.MustCompile(`(?m)^User=(.*)`).FindStringSubmatch(unit)[1]
	}

	checked := map[string]bool{}
	for _, page := range listMarkdownFiles(t) {
		for line := range strings.Lines(strings.Join(manual.Read(t, page).ShellBlocks(), "")) {
			into, user := folder.FindStringSubmatch(line), owner.FindStringSubmatch(line)
			if into == nil || users[into[1]] == "" || user == nil && !strings.HasPrefix(line, "install ") {
				continue
			}
			checked[into[1]] = true
			if want := users[into[1]]; user == nil || user[1] != want {
				t.Errorf("%s: got %q, want it to name the user %s", page, line, want)
			}
		}
	}
	if len(checked) != 2 {
		t.Errorf("checked the folders %v, want those of the node and the gateway", checked)
	}
}
