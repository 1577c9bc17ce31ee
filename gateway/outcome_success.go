package gateway

import (
	"encoding/json/jsontext"
	"fmt"
	"slices"
)

// A rule with Success commits only the responses that it names. The key of any other 2xx is
// uncertain, and nothing but an operator may free it.

// validateSuccess refuses entries that cannot match, and settings that could free such a key.
func (r *Rule) validateSuccess() error {
	if len(r.Success) == 0 {
		return nil
	}
	for _, m := range r.Success {
		if remedy := m.remedyIfMisspelt(); remedy != "" {
			return fmt.Errorf("success: the entry for %q can never match: %s", m.Pointer, remedy)
		}
	}

	const frees = "success: %s could free a key whose response is unknown, and only an operator may do that: " +
		"remove one of the two settings"
	releases2xx := func(s StatusRule) bool { return s.Action == Release && (s.Status == 2 || s.Status/100 == 2) }
	switch {
	case r.Probe != nil && r.Probe.URL != "":
		return fmt.Errorf(frees, "probe")
	case r.RedriveFor != 0:
		return fmt.Errorf(frees, "redrive-for")
	case slices.ContainsFunc(r.Statuses, releases2xx):
		return fmt.Errorf(frees, "a status rule that releases a 2xx")
	}
	return nil
}

// whyBodyIsUnrecognised returns how the body of a 2xx fails to be either a success or a soft failure, or "".
func (r *Rule) whyBodyIsUnrecognised(body jsontext.Value, f attemptFacts) string {
	switch {
	case f.unreadable:
		return "its body is over 1 MiB or cannot be decompressed, so success cannot be matched"
	case !body.IsValid(): // callers may read either of two members with one name
		return "its body is not JSON, or has a duplicate member or invalid Unicode, so success cannot be matched"
	}

	switch succeeded := matchesAny(r.Success, body); {
	case succeeded && f.softFailed:
		return "its body matched both success and soft-fail"
	case !succeeded && !f.softFailed:
		return "its body matched neither success nor soft-fail"
	}
	return ""
}
