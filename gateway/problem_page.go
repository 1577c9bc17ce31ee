package gateway

import (
	"html"
	"mime"
	"net/http"
	"strconv"
	"strings"

	"github.com/onced/onced/gateway/internal/upstream"
	"github.com/onced/onced/idem"
)

// A browser that submits a form shows the response to a person, and has no code that could read a problem.
// So it gets the guard's own errors as a page.

// wantsErrorPage reports whether a request is a browser's form or navigation. Many HTTP libraries accept
// text/html by default, so the mark of a browser is application/xhtml+xml, which Turbo sends too.
func wantsErrorPage(q *http.Request) bool {
	media, _, _ := strings.Cut(strings.ToLower(q.Header.Get("Content-Type")), ";")
	media = strings.TrimSpace(media)
	isForm := media == "application/x-www-form-urlencoded" || media == "multipart/form-data"
	if !isForm && q.Header.Get("Sec-Fetch-Mode") != "navigate" {
		return false
	}

	accept := strings.ToLower(strings.Join(q.Header["Accept"], ","))
	if strings.Contains(accept, "json") {
		return false
	}
	for item := range strings.SplitSeq(accept, ",") {
		if media, params, _ := mime.ParseMediaType(item); media == "application/xhtml+xml" {
			weight, err := strconv.ParseFloat(params["q"], 64)
			return err != nil || weight > 0
		}
	}
	return false
}

// renderErrorPage returns the page for a problem with a request of this method.
func (p *problemDetails) renderErrorPage(method string) []byte {
	heading, advice := p.adviceForPerson(method)
	key := "" // a refused retry is in no log, so only its key leads to the first request
	if p.Key != "" {
		key = "<li>Key: <code>" + html.EscapeString(p.Key) + "</code></li>\n"
	}

	return []byte(`<!DOCTYPE html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>` + heading + `</title>
</head>
<body>
<h1>` + heading + `</h1>
<p>` + advice + `</p>
<p>If you contact us, please give us these details:</p>
<ul>
<li>Error code: <code>` + html.EscapeString(string(p.Code)) + `</code></li>
<li>Request id: <code>` + html.EscapeString(p.CorrelationID) + `</code></li>
` + key + `</ul>
</body>
</html>
`)
}

// adviceForPerson invites a retry only if the request has not reached the service, and can succeed later.
// A person who is refused again would place a new order, which has a new key.
func (p *problemDetails) adviceForPerson(method string) (heading, advice string) {
	switch {
	case p.Status == http.StatusServiceUnavailable, p.Code == CodeUpstreamUnreachable:
		return "The service is not available", "Please try again in a moment."
	case p.Code == idem.CodeUncertain, p.Code == idem.CodeInFlight:
		return "We are checking your request", "Your request may already have taken effect. Please do not repeat it."
	case p.isDuplicateOfCommittedKey():
		return "Your request was processed", "Your request has taken effect, but its result cannot be shown again. Please do not repeat it."
	case upstream.IsSafeMethod(method):
		return "This page cannot be shown", "Something went wrong."
	case p.Status == http.StatusBadRequest, p.Status == http.StatusUnauthorized, p.Status == http.StatusRequestEntityTooLarge:
		return "Your request was not accepted", "It may be incomplete or too large, or you may not be logged in."
	}
	return "We cannot confirm your request",
		"This request, or an earlier one, may already have taken effect. Please check that before you do anything else."
}
