package gateway

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// shape is the path of a rule, split into segments.
type shape struct {
	segments []string // with wildcard in place of each placeholder
	below    bool     // the path ends in /*
}

const wildcard = "/" // which no real segment contains

// syntax is a way to read the placeholders in the paths of rules.
type syntax int

const (
	basic    syntax = iota // {id}, :id or <id>, as a whole segment
	extended               // also [id], and as a part of a segment
)

const braces = `\{[^{}]+(\{[0-9,]+\}[^{}]*)*\}`

var (
	placeholder = [...]*regexp.Regexp{
		basic:    regexp.MustCompile(`^(` + braces + `|:\w+|<[^<>]+>)$`),
		extended: regexp.MustCompile(braces + `|^:\w+|<[^<>]+>|\[[A-Za-z_][\w-]*\]`),
	}
	// restOfPath matches a last segment that routers take for all that follows.
	restOfPath = [...]*regexp.Regexp{
		basic:    regexp.MustCompile(`/(\*|\{\w+(\.\.\.|:path)\}|<path:\w+>)$`),
		extended: regexp.MustCompile(`/(\*|\{\w+(\.\.\.|:path)\}|<path:\w+>|\[\.\.\.\w+\]|\[\[\.\.\.\w+\]\])$`),
	}
)

func shapeOf(route string, by syntax) shape {
	fixed := restOfPath[by].ReplaceAllString(route, "")
	s := shape{below: fixed != route}
	s.segments = strings.Split(strings.TrimSuffix(strings.TrimSuffix(fixed, "{$}"), "/"), "/")
	for i, segment := range s.segments {
		s.segments[i] = placeholder[by].ReplaceAllString(segment, wildcard)
	}
	return s
}

func (s shape) equal(o shape) bool { return s.below == o.below && slices.Equal(s.segments, o.segments) }

// has reports whether one of the characters is in a segment.
func (s shape) has(chars string) bool {
	return slices.ContainsFunc(s.segments, func(segment string) bool { return strings.ContainsAny(segment, chars) })
}

// begins reports whether segments start with those of s.
func (s shape) begins(segments []string) bool {
	return len(segments) >= len(s.segments) && slices.EqualFunc(s.segments, segments[:len(s.segments)], segmentFits)
}

// segmentFits reports whether got fits want, in which each wildcard is one or more bytes.
func segmentFits(want, got string) bool {
	switch {
	case want == wildcard:
		return got != ""
	case !strings.Contains(want, wildcard):
		return strings.EqualFold(want, got)
	}
	texts := strings.Split(strings.ToLower(want), wildcard)
	last := len(texts) - 1
	rest, begins := strings.CutPrefix(strings.ToLower(got), texts[0])
	rest, ends := strings.CutSuffix(rest, texts[last])
	for _, between := range texts[1:last] {
		found := false
		if _, rest, found = strings.Cut(rest[min(1, len(rest)):], between); !found {
			return false
		}
	}
	return begins && ends && rest != ""
}

// fits reports whether the segments of a request's path have this shape.
func (s shape) fits(segments []string) bool {
	if !s.begins(segments) {
		return false
	}
	rest := segments[len(s.segments):]
	if s.below {
		return len(rest) > 0
	}
	return len(rest) == 0 || len(rest) == 1 && rest[0] == ""
}

// example returns a path of this shape that no narrower route has.
func (s shape) example() string {
	segments := slices.Clone(s.segments)
	if s.below {
		segments = append(segments, wildcard, wildcard)
	}
	for i := range segments {
		segments[i] = strings.ReplaceAll(segments[i], wildcard, "?")
	}
	return cmp.Or(strings.Join(segments, "/"), "/")
}

// covers reports whether the paths of o are paths of s.
func (s shape) covers(o shape) bool {
	return s.begins(o.segments) && (s.below || !o.below && len(o.segments) == len(s.segments))
}

func (s shape) wider(o shape) bool { return s.covers(o) && !o.covers(s) }
