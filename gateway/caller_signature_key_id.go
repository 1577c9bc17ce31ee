package gateway

import (
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/onced/onced/gateway/internal/payload"
)

// signatureHeaders are the headers that count as credentials if nothing else identifies the
// caller. A retry must then repeat them.
var signatureHeaders = []string{"Payment-Signature", "Signature", "X-Payment"}

// appendSignerToCredentials adds the signer of a request to its guessed credentials, which may be nil. A
// signature changes with each try, so the signer's keyid stands for it.
func (r *Rule) appendSignerToCredentials(credentials []byte, h http.Header) []byte {
	if r.Credentials != nil || r.webhookVerifier != nil {
		return credentials
	}
	for _, id := range signatureKeyIDs(h) {
		credentials = payload.AppendLengthPrefixed(payload.AppendLengthPrefixed(credentials, "signer keyid"), id)
	}
	if credentials != nil {
		return credentials
	}
	for _, name := range signatureHeaders {
		for _, line := range h[name] {
			credentials = payload.AppendLengthPrefixed(payload.AppendLengthPrefixed(credentials, name), line)
		}
	}
	return credentials
}

// keyIDOrString also matches every other quoted string, so that text inside one is skipped.
var keyIDOrString = regexp.MustCompile(`(?i)(?:^|[;,])\s*keyid=("(?:[^"\\]|\\.)*"|[^\s";,]+)|"(?:[^"\\]|\\.)*"`)

// signatureKeyIDs returns the keyids of a request's signatures, sorted. RFC 9421 has them in
// Signature-Input, and its drafts in Signature.
func signatureKeyIDs(h http.Header) (ids []string) {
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
