package main

import (
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

// oncedProgram is the path of a build of onced.
type oncedProgram string

func (p oncedProgram) output(args ...string) (string, error) {
	cmd := exec.Command(string(p), args...)
	cmd.Env = []string{} // no ONCED_ variable may show as a default
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", cmd, err)
	}
	return string(out), nil
}

// command is what the help of a command says.
type command struct {
	name, summary string
	text          string // all that stands before the flags
	flags         []flag
}

type flag struct{ name, spelling, usage string }

var (
	commandLine = regexp.MustCompile(`(?m)^  ([a-z][a-z-]*) +([A-Z].*)$`)
	flagLine    = regexp.MustCompile(`(?m)^ {2,6}((?:-\w, )?--([\w-]+).*?)(?:\[=true\|false\])? {2,}(.*(?:\n {7,}.*)*)`)
)

// commands returns the commands at and below path, by name. Hidden ones are left out,
// and so are those that only group others.
func (p oncedProgram) commands(path ...string) ([]command, error) {
	help, err := p.output(slices.Concat(path, []string{"--help"})...)
	if err != nil {
		return nil, err
	}

	text, flags, _ := strings.Cut(help, "\nFlags:\n")
	c := command{name: strings.Join(path, " "), text: text}
	for _, m := range flagLine.FindAllStringSubmatch(flags, -1) {
		if m[2] != "help" {
			c.flags = append(c.flags, flag{m[2], m[1], strings.Join(strings.Fields(m[3]), " ")})
		}
	}

	_, listing, isGroup := strings.Cut(text, " [command]\n")
	if !isGroup || c.name == "completion" {
		return []command{c}, nil
	}

	var all []command
	if len(path) > 0 && len(c.flags) > 0 {
		all = append(all, c)
	}
	for _, m := range commandLine.FindAllStringSubmatch(listing, -1) {
		if m[1] == "help" {
			continue
		}
		below, err := p.commands(slices.Concat(path, m[1:2])...)
		if err != nil {
			return nil, err
		}
		if below[0].summary == "" {
			below[0].summary = m[2]
		}
		all = append(all, below...)
	}

	if len(all) == 0 {
		return nil, fmt.Errorf("the help of onced %s lists no commands", c.name)
	}
	slices.SortFunc(all, func(a, b command) int { return strings.Compare(a.name, b.name) })
	return all, nil
}

func flagsOf(commands []command, name string) []flag {
	for _, c := range commands {
		if c.name == name {
			return c.flags
		}
	}
	return nil
}

// commonFlagThreshold is how many commands must share a flag for it to be explained only once.
const commonFlagThreshold = 10

func writeCommands(p *page, commands []command) {
	p.add("# Commands", "This is what `onced COMMAND --help` prints. See also the [exit codes](errors.md#exit-codes).",
		"If you repeat a flag that does not accumulate, its last value counts, with a warning. "+
			"A second `--from`, `--ledger`, `--log`, `--against` or `--for-import` is refused, and so is a second `-n` of `onced import`.")
	p.table("command", "purpose")
	common := map[flag]int{}
	for _, c := range commands {
		p.row(fmt.Sprintf("[%s](#onced-%s)", c.name, strings.ReplaceAll(c.name, " ", "-")), escapeMarkdown(c.summary))
		for _, f := range c.flags {
			common[f]++
		}
	}
	maps.DeleteFunc(common, func(_ flag, n int) bool { return n < commonFlagThreshold })
	p.add("## Common flags")
	writeFlags(p, slices.SortedFunc(maps.Keys(common),
		func(a, b flag) int { return strings.Compare(a.name+a.usage, b.name+b.usage) }))

	for _, c := range commands {
		p.add("## onced "+c.name, "```text\n"+c.text+"```")
		own := slices.Clone(c.flags)
		for _, server := range []string{"server", "gateway"} {
			settings := flagsOf(commands, server)
			if !slices.ContainsFunc(settings, func(f flag) bool { return !slices.Contains(own, f) }) {
				own = slices.DeleteFunc(own, func(f flag) bool { return slices.Contains(settings, f) })
				p.add(fmt.Sprintf("It takes the [settings of a %s](settings.md#%[1]s).", server))
			}
		}
		var shared []string
		for _, f := range own {
			if common[f] > 0 {
				shared = append(shared, "--"+f.name)
			}
		}
		writeFlags(p, slices.DeleteFunc(own, func(f flag) bool { return common[f] > 0 }))
		if len(shared) > 0 {
			p.add("[Common flags](#common-flags): " + formatAsCode(shared...) + ".")
		}
	}
}

func writeFlags(p *page, flags []flag) {
	if len(flags) > 0 {
		p.table("flag", "meaning")
	}
	for _, f := range flags {
		p.row(formatAsCode(f.spelling), escapeMarkdown(f.usage))
	}
}
