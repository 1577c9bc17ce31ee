package gateway

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/onced/onced/idem"
)

const (
	// codePlaceholder stands for the problem's code in Rule.ProblemType.
	codePlaceholder    = "{code}"
	defaultProblemType = "https://onced.dev/problems/" + codePlaceholder
	maxProblemType     = 2000
)

// notInURI matches what RFC 3986 allows only in percent-escaped form.
var notInURI = regexp.MustCompile(`[^A-Za-z0-9._~:/?#\[\]@!$&'()*+,;=%-]`)

// validateProblemTypeURL returns an error unless text is empty, or gives a link that callers can
// open for every code. The error does not quote the text, which may have a password.
func validateProblemTypeURL(text string) error {
	if text == "" {
		return nil
	}
	if len(text) > maxProblemType {
		return fmt.Errorf("it has %d bytes, and may have %d", len(text), maxProblemType)
	}

	// An escape is not allowed in a scheme or a host, so the placeholder is refused there.
	link := strings.ReplaceAll(text, codePlaceholder, "%41")
	if strings.ContainsAny(link, "{}") {
		return errors.New("the only placeholder is " + codePlaceholder)
	}
	if bad := notInURI.FindString(link); bad != "" {
		return fmt.Errorf("a URL cannot contain %+q: percent-escape it", bad)
	}
	if _, err := url.PathUnescape(link); err != nil {
		return errors.New("a % must be followed by two hex digits")
	}

	u, err := url.Parse(link)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" {
		return errors.New("use the full URL of your documentation, such as https://shop.example/docs/errors#" + codePlaceholder)
	}
	if u.User != nil {
		return errors.New("every caller sees this URL, so it cannot have a user or a password")
	}
	return nil
}

// problemTypeURL returns the member "type" of a problem. For a request that matches no rule,
// rule is nil, and the first rule that has a ProblemType gives it.
func (rs *ruleset) problemTypeURL(rule *Rule, code idem.Code) string {
	text := ""
	if rule != nil {
		text = rule.ProblemType
	} else {
		for i := range rs.rules {
			text = cmp.Or(text, rs.rules[i].ProblemType)
		}
	}
	return strings.ReplaceAll(cmp.Or(text, defaultProblemType), codePlaceholder, string(code))
}
