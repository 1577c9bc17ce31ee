package pathmatch

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Pattern is the path of a rule, split into segments.
type Pattern struct {
	segments        []string // with wildcard in place of each placeholder
	MatchesSubpaths bool     // the path ends in /*
}

const wildcard = "/" // which no real segment contains

// Syntax is a way to read the placeholders in the paths of rules.
type Syntax int

// The syntaxes.
const (
	Basic    Syntax = iota // {id}, :id or <id>, as a whole segment
	Extended               // also [id], and as a part of a segment
)

const braces = `\{[^{}]+(\{[0-9,]+\}[^{}]*)*\}`

var (
	placeholder = [...]*regexp.Regexp{
		Basic:    regexp.MustCompile(`^(` + braces + `|:\w+|<[^<>]+>)$`),
		Extended: regexp.MustCompile(braces + `|^:\w+|<[^<>]+>|\[[A-Za-z_][\w-]*\]`),
	}
	// restOfPath matches a last segment that routers take for all that follows.
	restOfPath = [...]*regexp.Regexp{
		Basic:    regexp.MustCompile(`/(\*|\{\w+(\.\.\.|:path)\}|<path:\w+>)$`),
		Extended: regexp.MustCompile(`/(\*|\{\w+(\.\.\.|:path)\}|<path:\w+>|\[\.\.\.\w+\]|\[\[\.\.\.\w+\]\])$`),
	}
)

// Parse reads the path of a rule.
func Parse(route string, by Syntax) Pattern {
	fixed := restOfPath[by].ReplaceAllString(route, "")
	s := Pattern{MatchesSubpaths: fixed != route}
	s.segments = strings.Split(strings.TrimSuffix(strings.TrimSuffix(fixed, "{$}"), "/"), "/")
	for i, segment := range s.segments {
		s.segments[i] = placeholder[by].ReplaceAllString(segment, wildcard)
	}
	return s
}

// ParseLiteral reads the path of a rule as if the brackets of its placeholders were text.
func ParseLiteral(route string) Pattern {
	text, below := strings.CutSuffix(route, "/*")
	return Pattern{strings.Split(strings.TrimSuffix(text, "/"), "/"), below}
}

// Equal reports whether the patterns are written alike, apart from the names of their placeholders.
func (p Pattern) Equal(o Pattern) bool {
	return p.MatchesSubpaths == o.MatchesSubpaths && slices.Equal(p.segments, o.segments)
}

// ContainsAnyChar reports whether one of the characters is in a segment.
func (p Pattern) ContainsAnyChar(chars string) bool {
	return slices.ContainsFunc(p.segments, func(segment string) bool { return strings.ContainsAny(segment, chars) })
}

// HasPlaceholder reports whether a segment has a placeholder.
func (p Pattern) HasPlaceholder() bool { return p.ContainsAnyChar(wildcard) }

// HasSegmentMatching reports whether the expression matches in one of the segments.
func (p Pattern) HasSegmentMatching(re *regexp.Regexp) bool {
	return slices.ContainsFunc(p.segments, re.MatchString)
}

// matchesPrefixOf reports whether segments start with those of p.
func (p Pattern) matchesPrefixOf(segments []string) bool {
	return len(segments) >= len(p.segments) && slices.EqualFunc(p.segments, segments[:len(p.segments)], segmentMatches)
}

// segmentMatches reports whether got fits want, in which each wildcard is one or more bytes.
func segmentMatches(want, got string) bool {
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

// Matches reports whether the segments of a request's path match the pattern.
func (p Pattern) Matches(segments []string) bool {
	if !p.matchesPrefixOf(segments) {
		return false
	}
	rest := segments[len(p.segments):]
	if p.MatchesSubpaths {
		return len(rest) > 0
	}
	return len(rest) == 0 || len(rest) == 1 && rest[0] == ""
}

// ExamplePath returns a path that matches the pattern, and no narrower one.
func (p Pattern) ExamplePath() string {
	segments := slices.Clone(p.segments)
	if p.MatchesSubpaths {
		segments = append(segments, wildcard, wildcard)
	}
	for i := range segments {
		segments[i] = strings.ReplaceAll(segments[i], wildcard, "?")
	}
	return cmp.Or(strings.Join(segments, "/"), "/")
}

// Covers reports whether the paths of o are paths of p.
func (p Pattern) Covers(o Pattern) bool {
	return p.matchesPrefixOf(o.segments) && (p.MatchesSubpaths || !o.MatchesSubpaths && len(o.segments) == len(p.segments))
}

// IsWiderThan reports whether p has the paths of o, and others.
func (p Pattern) IsWiderThan(o Pattern) bool { return p.Covers(o) && !o.Covers(p) }

// Intersection returns the path of a route for the requests that two overlapping patterns both match.
func (p Pattern) Intersection(o Pattern) string {
	if len(p.segments) < len(o.segments) {
		p, o = o, p
	}
	segments := slices.Clone(p.segments)
	for i, other := range o.segments {
		switch own := segments[i]; {
		case segmentMatches(own, other):
			segments[i] = other
		case !segmentMatches(other, own): // each has text on another side of its placeholder
			if strings.HasPrefix(own, wildcard) {
				own, other = other, own
			}
			segments[i] = own + strings.TrimPrefix(other, wildcard)
		}
	}
	for i := range segments {
		segments[i] = strings.ReplaceAll(segments[i], wildcard, fmt.Sprintf("{id%d}", i))
	}
	if p.MatchesSubpaths && o.MatchesSubpaths {
		segments = append(segments, "*")
	}
	return strings.Join(segments, "/")
}
