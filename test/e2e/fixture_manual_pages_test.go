package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/manual"
)

// runCommandBlocks runs blocks of a page, and returns what the last one has printed. A block that begins with
// "# on HOSTS" runs on each of them, with that machine's folder and address, and the output is that of the first.
func (s *systemdDeployment) runCommandBlocks(blocks ...string) (printed string) {
	s.t.Helper()
	for _, block := range blocks {
		for i, paste := range manual.Pastes(block) {
			if paste.Host == "" {
				printed = s.runOnAdminMachine(asAdmin + paste.Commands)
			} else if out := s.asRoot(s.machineAt(paste.Host), paste.Commands); i == 0 {
				printed = out
			}
		}
	}
	return printed
}

// machineAt returns the index of the machine that has an address of the documents.
func (s *systemdDeployment) machineAt(host string) int {
	home, err := filepath.EvalSymlinks(filepath.Join(s.dir, s.withTestAddresses(host)))
	if err != nil {
		s.t.Fatal(err)
	}
	number, _ := strconv.Atoi(filepath.Ext(home)[1:])
	return number - 1
}

// addHostAlias lets machine i be reached at a host of the documents.
func (s *systemdDeployment) addHostAlias(i int, host string) {
	if err := os.Symlink(s.home(i), filepath.Join(s.dir, s.withTestAddresses(host))); err != nil {
		s.t.Fatal(err)
	}
}

// runSectionAndCheckOutput runs the commands of a section in order, and compares their output with the
// text block that follows them. It returns all that they have printed.
func (s *systemdDeployment) runSectionAndCheckOutput(page, section string) (all string) {
	s.t.Helper()
	printed := ""
	for _, block := range manual.Read(s.t, page).Section(section).Blocks() {
		switch block.Info {
		case "sh":
			printed = s.runCommandBlocks(block.Text)
			all += s.withPageAddresses(printed)
		case "text":
			if got, want := normalizeOutput(s.withPageAddresses(printed)), normalizeOutput(block.Text); !strings.HasPrefix(got, want) {
				s.t.Errorf("the commands of %q printed\n%s\nwant, as the page shows,\n%s", section, got, want)
			}
		}
	}
	return all
}

// runPageSteps follows the numbered sections of a page, from first to last.
func (s *systemdDeployment) runPageSteps(page string, first, last int) (all string) {
	s.t.Helper()
	for number := first; number <= last; number++ {
		all += s.runSectionAndCheckOutput(page, manual.Read(s.t, page).StepHeading(number))
	}
	return all
}

// normalizeOutput leaves out what is different each time, and the width of columns.
func normalizeOutput(printed string) string {
	for pattern, with := range map[string]string{`leader \w+, term \d+`: "leader", `-\d{4}-\d\d-\d\d-\d{6}`: "-TIME", ` +`: " "} {
		printed = regexp.MustCompile(pattern).ReplaceAllString(printed, with)
	}
	return printed
}

// setListenHostInConfig lets the node on machine i listen on a host. A real node listens on all addresses of its
// machine, but here each machine is one address.
func (s *systemdDeployment) setListenHostInConfig(i int, host string) {
	s.asRoot(i, fmt.Sprintf(`sed -i -E 's/^(http|peer)-addr = "[0-9.]+/\1-addr = "%s/' /etc/onced/onced.toml`, host))
}

const (
	backupsPage      = "../../docs/run/backups.md"
	byHandPage       = "../../docs/reference/by-hand.md"
	certificatesPage = "../../docs/security/certificates.md"
	movePage         = "../../docs/run/move.md"
	nodesPage        = "../../docs/run/nodes.md"
	oldDataPage      = "../../docs/repair/old-data.md"
	restorePage      = "../../docs/repair/restore.md"
	tokensPage       = "../../docs/security/access.md"
	upgradePage      = "../../docs/run/upgrade.md"
)

// commandBlocks returns the commands of a section of a document, block by block.
func commandBlocks(t *testing.T, document, section string) []string {
	t.Helper()
	return manual.Read(t, document).Section(section).ShellBlocks()
}

// stepCommands returns the commands under the heading of a page that begins with a number.
func stepCommands(t *testing.T, page string, number int) []string {
	t.Helper()
	return manual.Read(t, page).Step(number).ShellBlocks()
}

// findLineInPage returns the first line of a page that begins so.
func findLineInPage(t *testing.T, page, begin string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, begin) {
			return line
		}
	}
	t.Fatalf("no line of %s begins with %q (%v)", page, begin, err)
	return ""
}

// startCommandWithoutSystemd is the command that starts n1 without systemd.
func startCommandWithoutSystemd(t *testing.T) string {
	return commandBlocks(t, byHandPage, "Without systemd")[0]
}

// rewriteForNoSystemd reads a block for the machine of n1 as the section "Without systemd" says.
func rewriteForNoSystemd(block string) string {
	return "cd 10.0.0.1\n" + strings.NewReplacer("/etc/onced", "n1", "/var/lib/onced", "n1/data",
		"systemctl ", ": ", "sudo -u onced ", "", "-o onced -g onced ", "").Replace(block)
}
