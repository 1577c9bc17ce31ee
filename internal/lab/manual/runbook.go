package manual

import (
	"fmt"
	"path"
	"regexp"
	"strings"
	"testing"
)

// Paste is what an operator types on one machine.
type Paste struct {
	Host     string // an address of the manual, where root types; "" is the operator's own machine
	Commands string
}

var hostPattern = regexp.MustCompile(`10\.\d\.0\.\d+`)

// Pastes reads a block as docs/run/deploy.md#how-to-read-the-commands says. One that begins with
// "# on HOSTS" is for each of them, with that machine's folder and address.
func Pastes(block string) (all []Paste) {
	place, commands, _ := strings.Cut(block, "\n")
	hosts := hostPattern.FindAllString(place, -1)
	if !strings.HasPrefix(place, "# on ") || len(hosts) == 0 {
		return []Paste{{Commands: block}}
	}
	for _, host := range hosts {
		all = append(all, Paste{host, rewriteForHost(commands, hosts[0], host)})
	}
	return all
}

// rewriteForHost puts the folder and the address of a host in the place of those of the first one.
func rewriteForHost(commands, first, host string) (own string) {
	folder := func(host string) string { return "n" + path.Ext(host)[1:] }
	for line := range strings.Lines(commands) {
		if !strings.Contains(line, "cluster = ") { // the same on all
			line = strings.NewReplacer(first, host, folder(first), folder(host)).Replace(line)
		}
		own += line
	}
	return own
}

// StepHeading returns the first heading that begins with a number. The test fails if there is none.
func (p Page) StepHeading(number int) string {
	p.t.Helper()
	for _, heading := range p.Headings() {
		if strings.HasPrefix(heading, fmt.Sprint(number, ". ")) {
			return heading
		}
	}
	p.t.Fatalf("%s has no step %d", p.file, number)
	return ""
}

// Step returns the section of StepHeading.
func (p Page) Step(number int) Page {
	p.t.Helper()
	return p.Section(p.StepHeading(number))
}

// FirstBlock returns the text of the first block that is marked so. The test fails if there is none.
func (p Page) FirstBlock(info string) string {
	p.t.Helper()
	for _, b := range p.Blocks() {
		if b.Info == info {
			return b.Text
		}
	}
	p.t.Fatalf("this section of %s has no %s block", p.file, info)
	return ""
}

// ReplaceExample replaces an example in a page's text by the test's value. The example must be there.
func ReplaceExample(t testing.TB, text, example, value string) string {
	t.Helper()
	if !strings.Contains(text, example) {
		t.Fatalf("the page's text lacks the example %q, which the test replaces:\n%s", example, text)
	}
	return strings.ReplaceAll(text, example, value)
}
