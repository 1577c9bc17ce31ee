package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

// follow does what a page of "Machines come and go" says, in the order that it is
// printed: commands here, those under "# on HOST" there. What they print is held
// against the block that follows them.
func (m *machines) follow(page string) {
	m.t.Helper()
	printed := ""
	for _, block := range manual.Read(m.t, clusterPage).Section(page).Introduction().Blocks() {
		if block.Info != "sh" && block.Info != "text" {
			continue
		}
		place, commands, elsewhere := strings.Cut(block.Text, "\n")
		hosts := hostPattern.FindAllString(place, -1)
		elsewhere = elsewhere && strings.HasPrefix(place, "# on ")
		switch {
		case block.Info == "text":
			if got, want := comparable(m.asPrinted(printed)), comparable(block.Text); got != want {
				m.t.Errorf("%s: printed\n%s\nand not\n%s", page, got, want)
			}
		case elsewhere && strings.HasPrefix(commands, "onced server "):
			for i, host := range hosts {
				if i > 0 { // with its own folder
					commands = regexp.MustCompile(`n\d+/`).ReplaceAllString(commands, "n"+host[strings.LastIndex(host, ".")+1:]+"/")
				}
				m.serve(host, commands)
			}
		case elsewhere:
			m.shell("cd " + hosts[0] + "\n" + commands)
		default:
			printed = m.shell(". ./onced-cluster/admin/env.sh\n" + block.Text)
		}
	}
}

var hostPattern = regexp.MustCompile(`10\.\d\.0\.\d+`)

// comparable leaves out what is different each time.
func comparable(printed string) string {
	for pattern, with := range map[string]string{`leader \w+, term \d+`: "leader", `-\d{4}-\d\d-\d\d-\d{6}`: "-TIME"} {
		printed = regexp.MustCompile(pattern).ReplaceAllString(printed, with)
	}
	return printed
}

// serve starts a node on a machine, with a command of a document.
func (m *machines) serve(host, command string) {
	m.t.Helper()
	host = m.real(host)
	args := strings.Fields(m.real(command))
	args[3] = filepath.Join(m.dir, host, args[3])
	// It listens on all addresses there, and here each machine is one.
	m.on[host] = nodetest.Start(m.t, append(args[1:], "--http-addr", host+":4747", "--peer-addr", host+":4748")...)
	m.on[host].Says(" ready, leader ")
}

// startForPages starts the cluster that the pages begin with.
func startForPages(t *testing.T, more ...string) *machines {
	t.Helper()
	m, _ := startSecure(t)
	for i, p := range m.proc {
		m.on[m.host(i)] = p
	}
	for _, host := range more {
		if err := os.Mkdir(filepath.Join(m.dir, m.real(host)), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

// ends wants the node on a machine to stop by itself, because it was removed.
func (m *machines) ends(host string) {
	m.t.Helper()
	p := m.on[m.real(host)]
	if code := p.Exit(); code != 78 || !strings.Contains(p.Stderr.String(), "was removed from the cluster") {
		m.t.Errorf("%s ended with %d: %s", host, code, p.Stderr.Tail())
	}
}

// A disk is lost, a machine is taken out for a while, gets another address, and then all
// are replaced, with what cluster.md prints, under callers who notice nothing.
func TestOperationsReplacesMachines(t *testing.T) {
	t.Parallel()
	m := startForPages(t, "10.0.0.4", "10.0.0.5", "10.0.0.6", "10.0.0.9")
	end := callAll(t, "callers", client.WithEndpoints("https://"+m.host(0)+":4747", "https://"+m.host(1)+":4747", "https://"+m.host(2)+":4747"),
		client.WithCAFile(filepath.Join(m.dir, "onced-cluster/admin/ca.crt")), client.WithToken(m.token()))
	m.on[m.real("10.0.0.3")].Kill()
	m.follow("A lost disk")

	m.follow("Take a machine out for maintenance")
	second := m.real("10.0.0.2")
	m.on[second].Signal(syscall.SIGTERM)
	if code := m.on[second].Exit(); code != 0 {
		t.Errorf("n2 ended with %d", code)
	}
	m.shell("mv 10.0.0.2/n2 10.0.0.9/")
	m.follow("A machine has another address")
	m.shell(". ./onced-cluster/admin/env.sh\nuntil onced node ls | grep 'n2 .*https://10.0.0.9:4747 *10.0.0.9:4748'; do sleep 0.1; done\nonced check ready --endpoints https://10.0.0.9:4747")

	m.follow("Move to new machines")
	for _, host := range []string{"10.0.0.1", "10.0.0.9", "10.0.0.3"} {
		m.ends(host)
	}
	end()
}

// Three nodes become five, and a copy without a vote.
func TestOperationsAddsNodes(t *testing.T) {
	t.Parallel()
	m := startForPages(t, "10.0.0.4", "10.0.0.5", "10.1.0.1")
	m.follow("From three nodes to five")
	m.follow("A copy in another region")
	out := m.shell(". ./onced-cluster/admin/env.sh\nonced node ls\nonced reserve order-0001 --endpoints https://10.1.0.1:4747")
	for _, want := range []string{"learner", "5 of 5 votes", "reserved  order-0001"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
}
