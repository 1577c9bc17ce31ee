package gatewayserver

import (
	"encoding/json/v2"
	"regexp"
	"strconv"
	"strings"

	"github.com/onced/onced/gateway"
)

// A gateway of 0.9.0 keeps no accepted file, and its reload applies a file that leaves requests unguarded. So
// before onced install asks for that reload, it reads the running routes from the only place that has them.

var (
	startLine     = regexp.MustCompile(`^onced .*: gateway on \S+, admin on \S+: (.*)`)
	logField      = regexp.MustCompile(`(\w+)=("(?:[^"\\]|\\.)*"|\S*)`)
	describedRule = regexp.MustCompile(`(?:^|, )(/.*?) -> .*? \(([^()]+)\)`) // see describeRules
)

// ListRoutesLostSinceLog returns the requests that a gateway with this log guards, and that would lose their guard
// under its file. That is installedFile, or for "" the file of c. What cannot be compared counts as lost.
func (c *Config) ListRoutesLostSinceLog(installedFile, log string) (lost []string) {
	running, isComplete := parseLoggedRoutes(log)
	if !isComplete {
		return []string{"its journal does not show the routes that it serves"}
	}
	if installedFile != "" {
		var err error
		if c, err = c.loadReplacedFile(installedFile); err != nil {
			return []string{strings.TrimPrefix(err.Error(), "--against ")}
		}
	}

	next := *c
	next.rules = nil
	for _, r := range c.rules {
		next.rules = append(next.rules, gateway.Rule{Path: r.Path, Query: r.Query, Methods: r.Methods, Mode: r.Mode})
	}
	old := next
	old.rules = running
	return next.compareWith(&old).unsafe
}

// parseLoggedRoutes returns the path, query, methods and mode of the last routes in a log.
func parseLoggedRoutes(log string) (rules []gateway.Rule, isComplete bool) {
	var guarded []logEntry
	summary := ""
	for line := range strings.Lines(log) {
		if m := startLine.FindStringSubmatch(line); m != nil {
			summary = m[1]
		} else if entry := parseLogEntry(line); entry.Message == "reloaded" {
			summary = entry.Rules
		} else if entry.Message == "a route is guarded" {
			guarded = append(guarded, entry)
		}
	}

	described := describedRule.FindAllStringSubmatch(summary, -1)
	rules = make([]gateway.Rule, len(described))
	for i := len(rules) - 1; i >= 0; i-- {
		r := &rules[i]
		switch r.Path = described[i][1]; described[i][2] {
		case "not guarded":
			r.Methods = []string{}
		case gateway.Observe.String():
			r.Mode = gateway.Observe
		default:
			if len(guarded) == 0 {
				return nil, false
			}
			entry := guarded[len(guarded)-1]
			path, query, _ := strings.Cut(entry.Route, "?")
			if path != r.Path {
				return nil, false
			}
			r.Query, r.Methods, guarded = query, entry.Methods, guarded[:len(guarded)-1]
		}
	}
	return rules, len(rules) > 0
}

type logEntry struct {
	Message string   `json:"msg"`
	Rules   string   `json:"rules"`
	Route   string   `json:"route"`
	Methods []string `json:"methods"`
}

// parseLogEntry reads a line in either log-format.
func parseLogEntry(line string) (entry logEntry) {
	if json.Unmarshal([]byte(line), &entry) == nil {
		return entry
	}
	fields := map[string]string{}
	for _, m := range logField.FindAllStringSubmatch(line, -1) {
		fields[m[1]] = m[2]
		if text, err := strconv.Unquote(m[2]); err == nil {
			fields[m[1]] = text
		}
	}
	return logEntry{fields["msg"], fields["rules"], fields["route"], strings.Fields(strings.Trim(fields["methods"], "[]"))}
}
