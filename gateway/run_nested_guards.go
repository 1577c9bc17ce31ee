package gateway

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"slices"
	"strings"

	"github.com/onced/onced/gateway/internal/recording"
)

// The header Onced-Guard lets two guards in a row find out that they claim the same record. The
// outer one sends a mark. The inner one echoes it if that record is in flight, and has
// then run nothing. Status and code alone cannot say so, because a handler may relay
// another service's refusal after its own effect.

// newGuardHeaderValue returns a random value that also names a record.
func newGuardHeaderValue(namespace, key string) string {
	var random [16]byte
	rand.Read(random[:])
	return hex.EncodeToString(random[:]) + guardHeaderKeyDigest(namespace, key)
}

func guardHeaderKeyDigest(namespace, key string) string {
	sum := sha256.Sum256([]byte(namespace + "\n" + key))
	return "." + hex.EncodeToString(sum[:])
}

// outerGuardHeaderValue returns the mark of a guard before this one that holds one of the keys, or
// "". A middleware passes its mark in the context, where its handler does not see it.
func (c *claim) outerGuardHeaderValue(keys ...string) string {
	mark := c.in.HTTP.Header.Get(recording.GuardHeader)
	if outer := handlerCallFromContext(c.in.HTTP.Context()); outer != nil {
		mark = outer.mark
	}
	isKeyOfMark := func(key string) bool { return mark[32:] == guardHeaderKeyDigest(c.ns.Namespace(), key) }
	if len(mark) > 32 && slices.ContainsFunc(keys, isKeyOfMark) {
		return mark
	}
	return ""
}

// isBlockedByInnerGuard reports whether the response is the refusal of an inner guard that has
// met this guard's claim. The echo alone is not enough: a service may mirror all headers.
func (run *guardedRequestRun) isBlockedByInnerGuard() bool {
	return run.recorder.EchoedMark() == run.handlerCall.mark && run.recorder.Status == http.StatusConflict &&
		strings.HasPrefix(run.recorder.Sent.Get("Content-Type"), "application/problem+json")
}
