// Package triage prepares uncertain keys for an operator. It groups them, searches them,
// and exports them as a table whose rows can be given verdicts.
package triage

import (
	"regexp"
	"strings"
)

var (
	// fixedSegment matches what has a digit and still names a route: a version, a gRPC
	// service with a version in its package, and a few well-known words.
	fixedSegment = regexp.MustCompile(`^(?i:v\d\d?(\.\d\d?|(alpha|beta)\d*)?|` +
		`([a-z_]+\.)+v\d\d?((alpha|beta)\d*)?(\.[a-z_]+)+|` +
		`oauth2|2fa|3ds2?|s3)$`)

	// prefixedID matches ids such as cus_NffrFeUfNVzHib, which have no digit by chance.
	prefixedID = regexp.MustCompile(`^[a-z]+_[a-z]*[A-Z][A-Za-z]*[A-Z][A-Za-z]*$`)

	// customMethod matches the end of /orders/7:cancel.
	customMethod = regexp.MustCompile(`:[A-Za-z]+$`)
)

// Pattern returns an operation with * for each segment of its path that looks like an id:
// POST /orders/*/pay. A name without a path stays as it is. A key has a pattern only if
// this function returns it, so the * does not stand for any word.
func Pattern(operation string) string {
	words := strings.Split(operation, " ")
	for i, word := range words {
		if !strings.HasPrefix(word, "/") {
			continue
		}
		segments := strings.Split(word, "/")
		for j, segment := range segments {
			segments[j] = wildcardIfSegmentIsID(segment)
		}
		words[i] = strings.Join(segments, "/")
	}
	return strings.Join(words, " ")
}

func wildcardIfSegmentIsID(segment string) string {
	method := customMethod.FindString(segment)
	name := strings.TrimSuffix(segment, method)
	if fixedSegment.MatchString(name) {
		return segment
	}
	if strings.ContainsAny(name, "0123456789@") || prefixedID.MatchString(name) {
		return "*" + method
	}
	return segment
}
