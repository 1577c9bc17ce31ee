package pathmatch

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// This file finds one path for each combination of patterns that some path matches. It extends a path by
// one character at a time, and drops it if an earlier path has got equally far in every pattern.

// maxPathPrefixes limits that search. A route needs about as many as its path has characters.
const maxPathPrefixes = 500_000

var errTooManyOverlaps = errors.New("the routes overlap in too many ways to be compared")

// The wildcards of a glob. A route's path can contain none of them as text.
const (
	oneChar   = "?"  // other than a slash
	moreChars = "*"  // any characters other than a slash, or none
	anyTail   = "\\" // any characters up to the end, or none
)

// globRest is what remains to be matched of a pattern.
type globRest struct {
	pattern int
	text    string
}

// globs returns the paths of p, in lower case.
func (p Pattern) globs() []string {
	segments := make([]string, len(p.segments))
	for i, segment := range p.segments {
		segments[i] = strings.ReplaceAll(strings.ToLower(segment), wildcard, oneChar+moreChars)
	}
	glob := strings.Join(segments, "/")
	if p.MatchesSubpaths {
		return []string{glob + "/" + anyTail}
	}
	return []string{glob, glob + "/"}
}

// SamplePaths returns the shortest path for each combination of the patterns that some path matches.
func SamplePaths(patterns []Pattern) (paths []string, err error) {
	type prefix struct {
		path  string
		rests []globRest
	}
	var whole []globRest
	for i, p := range patterns {
		for _, glob := range p.globs() {
			whole = append(whole, globRest{i, glob})
		}
	}

	visited, sampled := map[string]bool{}, map[string]bool{}
	for queue := []prefix{{"/", advanceGlobs(whole, '/')}}; len(queue) > 0; queue = queue[1:] {
		at := queue[0]
		if matched := fmt.Sprint(completedPatterns(at.rests)); !sampled[matched] {
			sampled[matched] = true
			paths = append(paths, at.path)
		}

		for _, c := range distinctNextChars(at.rests) {
			next := prefix{at.path + string(c), advanceGlobs(at.rests, c)}
			if len(next.rests) == 0 || strings.HasSuffix(next.path, "//") { // which the guard refuses
				continue
			}
			if progress := fmt.Sprint(c == '/', next.rests); !visited[progress] {
				visited[progress] = true
				queue = append(queue, next)
			}
		}
		if len(visited) > maxPathPrefixes {
			return nil, errTooManyOverlaps
		}
	}
	return paths, nil
}

// advanceGlobs returns what remains of the globs after one more character.
func advanceGlobs(rests []globRest, c rune) (next []globRest) {
	added := map[globRest]bool{}
	for _, rest := range rests {
		add := func(text string) {
			if g := (globRest{rest.pattern, text}); !added[g] {
				added[g], next = true, append(next, g)
			}
		}

		text, repeats := strings.CutPrefix(rest.text, moreChars)
		if text == anyTail || repeats && c != '/' {
			add(rest.text)
		}
		if after, ok := strings.CutPrefix(text, string(c)); ok {
			add(after)
		}
		if after, ok := strings.CutPrefix(text, oneChar); ok && c != '/' {
			add(after)
		}
	}
	return next
}

func completedPatterns(rests []globRest) (patterns []int) {
	for _, rest := range rests {
		if rest.text == "" || rest.text == moreChars || rest.text == anyTail {
			patterns = append(patterns, rest.pattern)
		}
	}
	return slices.Compact(patterns)
}

// distinctNextChars returns the characters that the globs expect next, and one that stands for all others.
func distinctNextChars(rests []globRest) []rune {
	chars := []rune{'/'}
	for _, rest := range rests {
		c, size := utf8.DecodeRuneInString(strings.TrimPrefix(rest.text, moreChars))
		if size > 0 && !strings.ContainsRune(oneChar+anyTail, c) && !slices.Contains(chars, c) {
			chars = append(chars, c)
		}
	}
	for _, other := range "x7z~" {
		if !slices.Contains(chars, other) {
			return slices.Insert(chars, 0, other)
		}
	}
	return append(chars, '%') // no route's path has it
}
