package gateway

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// wholeSignatures are the headers that count as credentials if nothing else identifies the
// caller. A retry must then repeat them.
var wholeSignatures = []string{"Payment-Signature", "Signature", "X-Payment"}

// withSigner adds the signer of a request to its guessed credentials, which may be nil. A
// signature changes with each try, so the signer's keyid stands for it.
func (r *Rule) withSigner(shown []byte, h http.Header) []byte {
	if r.Credentials != nil || r.sender != nil {
		return shown
	}
	for _, id := range keyIDs(h) {
		shown = appendPart(appendPart(shown, "signer keyid"), id)
	}
	if shown != nil {
		return shown
	}
	for _, name := range wholeSignatures {
		for _, line := range h[name] {
			shown = appendPart(appendPart(shown, name), line)
		}
	}
	return shown
}

// keyIDOrString also matches every other quoted string, so that text inside one is skipped.
var keyIDOrString = regexp.MustCompile(`(?i)(?:^|[;,])\s*keyid=("(?:[^"\\]|\\.)*"|[^\s";,]+)|"(?:[^"\\]|\\.)*"`)

// keyIDs returns the keyids of a request's signatures, sorted. RFC 9421 has them in
// Signature-Input, and its drafts in Signature.
func keyIDs(h http.Header) (ids []string) {
	for _, line := range slices.Concat(h["Signature-Input"], h["Signature"]) {
		for _, m := range keyIDOrString.FindAllStringSubmatch(line, -1) {
			if id := strings.TrimSuffix(strings.TrimPrefix(m[1], `"`), `"`); id != "" {
				ids = append(ids, id)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
