package gateway

import (
	"fmt"
	"net/http"
	"regexp"

	"github.com/onced/onced/gateway/internal/pathmatch"
	"github.com/onced/onced/idem"
)

// pathKeyText is what a key in a path may be. Routers give other characters a meaning: to many of
// them R7.json is the order R7, and it must not be a second key.
var pathKeyText = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)

// locatePathKeys finds the segment of each FromPath source in the rule's path.
func (r *Rule) locatePathKeys() error {
	r.keySegments = map[string]int{}
	if len(r.Methods) == 0 { // it reads no key, and may only have inherited the setting
		return nil
	}
	for _, k := range r.sources {
		if k.Kind != FromPath {
			continue
		}
		index, ok := pathmatch.FindPlaceholderSegment(r.Path, k.Name)
		if !ok {
			return fmt.Errorf("%s needs exactly one placeholder {%s} in the path %s, "+
				"which must fill a whole segment, as in /orders/{%[2]s}/pay", k, k.Name, r.Path)
		}
		r.keySegments[k.Name] = index
	}
	return nil
}

// readKeyFromPath reads the key from the segment that a placeholder stands for.
func (r *Rule) readKeyFromPath(q *http.Request, name string) (key string, present bool, err *idem.Error) {
	if segments, ok := r.matchingSegments(q); ok {
		key = segments[r.keySegments[name]]
	}

	if !pathKeyText.MatchString(key) {
		return "", true, &idem.Error{
			Code:   idem.CodeKeyInvalid,
			Detail: "the {" + name + "} in the path is the key, and may have only ASCII letters, digits, - and _",
		}
	}
	return key, true, idem.CheckSentKey(key)
}
