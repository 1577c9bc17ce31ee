package gateway

import (
	"slices"

	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/idem"
)

// extractKey returns the key of a request. Compressed bodies, forms and arrays are searched
// only if the request has no key otherwise. That order must not change: a request that gets
// another key or mode from its body would run again.
func (r *Rule) extractKey(in *payload.Request) (extractedKey, *idem.Error) {
	id, e := r.extractKeyFromSources(in)
	if !id.absent && !id.incomplete || len(in.Body) == 0 {
		return id, e
	}
	pointers := r.keyJSONPointers()
	if len(pointers) == 0 {
		return id, e
	}

	opened, refused := in.DecompressAndParseBody(r.MaxRequestBody)
	if refused != nil {
		return extractedKey{}, refused
	}
	if id, e = r.extractKeyFromSources(opened); !id.absent {
		in.Decoded = opened
		return id, e
	}

	if i := slices.IndexFunc(pointers, opened.HasPointerThroughArrays); i >= 0 {
		return extractedKey{}, &idem.Error{
			Code: idem.CodeKeyInvalid,
			Detail: "the key at " + pointers[i] + " is inside an array, where it cannot be guarded: " +
				"send each call in a request of its own",
		}
	}
	id.unread = opened.IsOpaque()
	return id, e
}

// keyJSONPointers returns the JSON pointers at which the rule reads keys from a body.
func (r *Rule) keyJSONPointers() (pointers []string) {
	for _, k := range r.sources {
		switch k.Kind {
		case FromBody:
			pointers = append(pointers, k.Name)
		case FromFingerprint:
			pointers = append(pointers, "/exchange", "/symbol", "/action", "/quantity")
		}
	}
	return pointers
}
