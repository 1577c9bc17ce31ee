package gateway

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// compareKeys says whether a request that had a key under one rule has the same under another. It
// follows Rule.extractKey, in which two sources with different keys refuse the request.
func compareKeys(was, now *Rule) RuleChange {
	if was.KeyMode != now.KeyMode {
		return RuleChange{MovesKeys: true, Description: "key-mode changes from " + cmp.Or(was.KeyMode, "none") + " to " + cmp.Or(now.KeyMode, "none")}
	}
	kept, removed := was.splitKeysBySharing(now)
	_, added := now.splitKeysBySharing(was)
	if len(added)+len(removed) == 0 {
		return RuleChange{}
	}

	setting := "key changes from " + formatKeySources(was.Keys) + " to " + formatKeySources(now.Keys)
	// A fingerprint is the key of whatever has no other, so any change beside it moves requests to it or from it.
	if len(added) > 0 && len(removed) > 0 || was.usesFingerprintKey() && now.usesFingerprintKey() {
		return RuleChange{MovesKeys: true, Description: setting}
	}

	if slices.ContainsFunc(added, now.contradictsAnotherSource) {
		return RuleChange{MovesKeys: true, Description: setting + ", which never agree: requests get 400, and new keys once the old source is removed"}
	}

	var effects []string
	if len(removed) > 0 {
		fate := "get 400"
		if now.KeyOptional {
			fate = "pass unguarded"
		}
		effects = append(effects, "requests with their key only in "+formatKeySources(removed)+" "+fate)
	}

	// A form or a compressed body is searched only if nothing else has a whole key.
	decidesSearch := func(k KeySource) bool {
		return !k.readsBody() && slices.ContainsFunc(kept, KeySource.readsBody) || k.Kind == FromJoin && now.KeyMode != ""
	}
	if slices.ContainsFunc(slices.Concat(added, removed), decidesSearch) {
		effects = append(effects, "a form or a compressed body can get another key if its request has both sources")
	}

	if effects == nil {
		return RuleChange{}
	}
	return RuleChange{Description: setting + ", so " + strings.Join(effects, ", and ")}
}

// contradictsAnotherSource reports whether k joins another source of the rule with more parts, or the reverse.
func (r *Rule) contradictsAnotherSource(k KeySource) bool {
	extends := func(long, short []KeySource) bool {
		return len(long) > len(short) && !slices.ContainsFunc(short, func(part KeySource) bool { return !slices.Contains(long, part) })
	}
	return slices.ContainsFunc(r.Keys, func(other KeySource) bool {
		return extends(k.splitComposite(), other.splitComposite()) || extends(other.splitComposite(), k.splitComposite())
	})
}

// splitKeysBySharing returns the key sources of r that other has too, and the rest.
func (r *Rule) splitKeysBySharing(other *Rule) (shared, own []KeySource) {
	for _, k := range r.Keys {
		parts := r.comparableKeyParts(k)
		if slices.ContainsFunc(other.Keys, func(o KeySource) bool { return slices.Equal(parts, other.comparableKeyParts(o)) }) {
			shared = append(shared, k)
		} else {
			own = append(own, k)
		}
	}
	return shared, own
}

// comparableKeyParts returns the parts of a source, with the position of each placeholder in place of its name.
func (r *Rule) comparableKeyParts(k KeySource) []KeySource {
	parts := k.splitComposite()
	for i, part := range parts {
		if part.Kind == FromPath {
			parts[i].Name = fmt.Sprint(r.keySegments[part.Name])
		}
	}
	return parts
}

func (k KeySource) readsBody() bool {
	return slices.ContainsFunc(k.splitComposite(), func(part KeySource) bool {
		return part.Kind == FromBody || part.Kind == FromFingerprint
	})
}
