package settle

import "encoding/json/jsontext"

// A rule with Success commits only the responses that it names. The key of any other 2xx is
// uncertain, and nothing but an operator may free it.

// whyBodyIsUnrecognised returns how the body of a 2xx fails to be either a success or a soft failure, or "".
func (p *Policy) whyBodyIsUnrecognised(body jsontext.Value, f Facts) string {
	switch {
	case f.Unreadable:
		return "its body is over 1 MiB or cannot be decompressed, so success cannot be matched"
	case !body.IsValid(): // callers may read either of two members with one name
		return "its body is not JSON, or has a duplicate member or invalid Unicode, so success cannot be matched"
	}

	switch succeeded := matchesAny(p.Success, body); {
	case succeeded && f.SoftFailed:
		return "its body matched both success and soft-fail"
	case !succeeded && !f.SoftFailed:
		return "its body matched neither success nor soft-fail"
	}
	return ""
}
