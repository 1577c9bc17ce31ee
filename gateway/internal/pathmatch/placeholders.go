package pathmatch

import (
	"regexp"
	"strings"
)

// FindPlaceholderSegment returns the index of the segment that a route's only placeholder with this name fills.
func FindPlaceholderSegment(route, name string) (index int, ok bool) {
	segments := strings.Split(route, "/")
	count := 0
	for i, segment := range segments {
		for _, text := range placeholder[Extended].FindAllString(segment, -1) {
			if placeholderName(text) == name {
				count++
				index, ok = i, text == segment && !restOfPath[Extended].MatchString("/"+segment)
			}
		}
	}
	return index, ok && count == 1
}

// placeholderName returns id for {id}, {id:[0-9]+}, {id...}, :id, <id>, <int:id> and [id].
func placeholderName(text string) string {
	if text[0] == '{' {
		text, _, _ = strings.Cut(text, ":")
	}
	return strings.Trim(text[strings.LastIndex(text, ":")+1:], "{}<>[].")
}

// Extractor reads from a path what the placeholders of one pattern stand for.
type Extractor struct {
	pattern Pattern
	// partial has, by its index, an expression for each segment that has both text and placeholders.
	// The expression has a group for each placeholder.
	partial map[int]*regexp.Regexp
}

// NewExtractor returns the extractor for the paths of p.
func NewExtractor(p Pattern) Extractor {
	compiled := map[int]*regexp.Regexp{}
	for i, segment := range p.segments {
		if segment != wildcard && strings.Contains(segment, wildcard) {
			text := regexp.QuoteMeta(strings.ToValidUTF8(segment, "\uFFFD"))
			compiled[i] = regexp.MustCompile(`(?is)^` + strings.ReplaceAll(text, wildcard, `(.+?)`) + `$`)
		}
	}
	return Extractor{p, compiled}
}

// Values returns the text that each placeholder matches, and then the rest of the path without a final
// slash. The pattern must match the segments. Stored digests cover the result, so it must not change.
func (e Extractor) Values(segments []string) (values []string) {
	for i, want := range e.pattern.segments {
		if want == wildcard {
			values = append(values, segments[i])
		} else if parts := e.partial[i]; parts != nil {
			if found := parts.FindStringSubmatch(segments[i]); found != nil {
				values = append(values, found[1:]...)
			} else { // segmentMatches folds a few more letters
				values = append(values, segments[i])
			}
		}
	}
	if e.pattern.MatchesSubpaths {
		values = append(values, strings.TrimSuffix(strings.Join(segments[len(e.pattern.segments):], "/"), "/"))
	}
	return values
}
