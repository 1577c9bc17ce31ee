package gatewayserver

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"strings"
)

// configSnapshot has all that a configuration was made from, apart from the files that it names. It is a
// stored format.
type configSnapshot struct {
	Text string `json:"-"` // of the file

	// Settings has each setting of the process, wherever it came from, and those of the routes that a
	// flag or a variable has given.
	Settings map[string]string `json:"settings"`
}

// takeSnapshot leaves out reload-socket, which belongs to the unit that runs now.
func (c *Config) takeSnapshot() configSnapshot {
	restore := c.source.RestorePaths
	if restore == nil {
		restore = func(text string) string { return text }
	}

	s := configSnapshot{restore(string(c.text)), map[string]string{}}
	for _, o := range options {
		if o.key != "reload-socket" && (o.process != nil || c.values[o.key] != "") {
			s.Settings[o.key] = restore(c.values[o.key])
		}
	}
	s.Settings["endpoints"] = strings.Join(c.endpoints, ",")
	return s
}

// withProcessSettingsOf returns what is in effect after a reload, which changes only the routes of a process.
func (s configSnapshot) withProcessSettingsOf(process configSnapshot) configSnapshot {
	s.Settings = maps.Clone(s.Settings)
	for _, o := range options {
		if value, has := process.Settings[o.key]; has && o.process != nil {
			s.Settings[o.key] = value
		}
	}
	return s
}

func (s configSnapshot) digest() string { return shortDigest("%x %x", s.Text, s.Settings) }

func shortDigest(format string, args ...any) string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, format, args...)))
}

// source returns a Source of the snapshot. No flag or variable of live applies to it. name is for messages.
func (s configSnapshot) source(live Source, name string) Source {
	given := map[string]string{}
	maps.Copy(given, s.Settings)
	if live.IsSet("reload-socket") {
		given["reload-socket"] = live.Values["reload-socket"]
	}
	values := map[string]string{}
	for _, o := range options {
		values[o.key] = o.byDefault
	}
	maps.Copy(values, given)

	return Source{
		File: name, text: &s.Text, Values: values, Token: live.Token, Nearest: live.Nearest,
		IsSet: func(flag string) bool { _, isSet := given[flag]; return isSet },
	}
}
