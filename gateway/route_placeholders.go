package gateway

import (
	"regexp"
	"strings"
)

// findPlaceholderSegment returns the index of the segment that a route's only placeholder with this name fills.
func findPlaceholderSegment(route, name string) (index int, ok bool) {
	segments := strings.Split(route, "/")
	count := 0
	for i, segment := range segments {
		for _, text := range placeholder[extendedSyntax].FindAllString(segment, -1) {
			if placeholderName(text) == name {
				count++
				index, ok = i, text == segment && !restOfPath[extendedSyntax].MatchString("/"+segment)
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

// valueExtractor reads from a path what the placeholders of one pattern stand for.
type valueExtractor struct {
	pattern pathPattern
	// partial has, by its index, an expression for each segment that has both text and placeholders.
	// The expression has a group for each placeholder.
	partial map[int]*regexp.Regexp
}

// newValueExtractor returns the extractor for the paths of p.
func newValueExtractor(p pathPattern) valueExtractor {
	compiled := map[int]*regexp.Regexp{}
	for i, segment := range p.segments {
		if segment != wildcard && strings.Contains(segment, wildcard) {
			text := regexp.QuoteMeta(strings.ToValidUTF8(segment, "\uFFFD"))
			compiled[i] = regexp.MustCompile(`(?is)^` + strings.ReplaceAll(text, wildcard, `(.+?)`) + `$`)
		}
	}
	return valueExtractor{p, compiled}
}

// Values returns the text that each placeholder matches, and then the rest of the path without a final
// slash. The pattern must match the segments. Stored digests cover the result, so it must not change.
func (e valueExtractor) Values(segments []string) (values []string) {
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
	if e.pattern.matchesSubpaths {
		values = append(values, strings.TrimSuffix(strings.Join(segments[len(e.pattern.segments):], "/"), "/"))
	}
	return values
}
