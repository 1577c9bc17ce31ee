package gateway

import (
	"slices"
	"strconv"
	"strings"
)

// otherCredentialsDetail replaces the detail of the cluster, and must not advise a new key. The
// request may be a retry whose cookie has changed, and would then run twice.
const otherCredentialsDetail = "the key was first used with other credentials, and only they get its response: " +
	"send the same credentials, or check what the first request did"

// Callers choose the names that warnOfOtherCredentials logs.
const (
	maxLoggedNames      = 50
	maxLoggedNameLength = 64
)

// warnOfOtherCredentials logs what was compared for a request that is refused for its credentials, if the
// guard has chosen them itself. It never logs a value.
func (c *claim) warnOfOtherCredentials() {
	if c.rule.Credentials != nil || c.rule.webhookVerifier != nil || c.rule.effectiveCallerRule(c.policy).Kind != "" {
		return
	}

	var names []string
	byName, others := c.comparedCookies()
	for _, cookie := range slices.Concat(byName, others) {
		if cookie[0] == "" || strings.Trim(cookie[1], "=") == "" { // what looks like its name may be its value
			cookie[0] = "(no name or no value)"
		}
		names = append(names, cookie[0])
	}
	cookies := joinNamesForLog(names)
	headers := joinNamesForLog(matchingHeaderNames(c.in.HTTP.Header, credentialNames.matches))

	if isNew, isLast := c.g.comparedCredentials.add(c.rule.Name, cookies+"\n"+headers); isNew {
		c.g.log.Warn("a key was first used with other credentials, so the request gets no replay"+noMoreWarningsSuffix(isLast),
			"rule", c.rule.Name, "cookies", cookies, "headers", headers,
			"next", "that is right if another caller sent it. If one of these changes between two tries of one caller, "+
				`list all that identify a caller in credentials, as in credentials = ["cookie:NAME", "header:Authorization"]`)
	}
}

// joinNamesForLog returns a short text of printable ASCII.
func joinNamesForLog(names []string) string {
	slices.Sort(names)
	names = slices.Compact(names)
	var shown []string
	for _, name := range names[:min(len(names), maxLoggedNames)] {
		quoted := strconv.QuoteToASCII(name[:min(len(name), maxLoggedNameLength)])
		shown = append(shown, quoted[1:len(quoted)-1])
	}
	if len(names) > maxLoggedNames {
		shown = append(shown, "and "+strconv.Itoa(len(names)-maxLoggedNames)+" more")
	}
	return strings.Join(shown, ", ")
}
