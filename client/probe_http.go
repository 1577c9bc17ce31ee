package client

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/onced/onced/idem"
)

const (
	maxProbeResponseBytes = 1 << 20 // the largest response to a Question
	maxShownBytes         = 4 << 10 // how much of it people are shown
)

// Question asks a service over HTTP what happened to a key. It sends a GET, to which the
// service should respond with 200 and
//
//	{"verdict": "committed", "response": {"id": "ch_1"}}
//
// The verdict is committed, failed, not_applied or unknown. "final": true means that
// the service will refuse the key from now on (Finding.Final). For other responses,
// Statuses can map the status to a verdict. Everything else is unknown, including
// errors, HTML pages and, unless the verdict is committed, responses from a cache.
type Question struct {
	URL      string // where to ask
	Statuses []StatusVerdict
	// Header returns headers to send, such as credentials. nil: none.
	Header func() (http.Header, error)
	// Transport sends the question. nil: http.DefaultTransport. Redirects are not
	// followed.
	Transport http.RoundTripper
	Timeout   time.Duration // limit for the whole response; 0: only the context limits it
}

// Ask implements Probe.Ask. It ignores the record, because others have written that,
// and the request may contain credentials.
func (q *Question) Ask(ctx context.Context, _ *idem.Record) (found Finding, err error) {
	if q.Timeout > 0 {
		limited, cancel := context.WithTimeout(ctx, q.Timeout)
		defer cancel()
		ctx = limited
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, q.URL, nil)
	if err != nil {
		return found, err
	}

	if q.Header != nil {
		header, err := q.Header()
		if err != nil {
			return found, err
		}
		req.Header = header.Clone()
	}
	if req.Header == nil {
		req.Header = http.Header{}
	}
	req.Host = req.Header.Get("Host")
	req.Header.Set("Accept", "application/json")
	req.Header.Set("Cache-Control", "no-cache") // an older response may be wrong by now

	transport := q.Transport
	if transport == nil {
		transport = http.DefaultTransport
	}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return found, err
	}
	defer res.Body.Close()

	body, err := io.ReadAll(io.LimitReader(res.Body, maxProbeResponseBytes+1))
	switch {
	case err != nil:
		return found, fmt.Errorf("its response was cut off: %w", err)
	case len(body) > maxProbeResponseBytes:
		return found, errors.New("its response is larger than 1 MiB")
	}

	status := strconv.Itoa(res.StatusCode) + " " + http.StatusText(res.StatusCode)
	if isFromProbedService(res.Header, body) {
		found = q.parseFinding(res.StatusCode, body)
	}
	if age := res.Header.Get("Age"); age != "" && age != "0" && found.Verdict != "committed" {
		return Finding{}, errors.New("its response comes from a cache, and may be stale: turn off caching for the path")
	}
	found.Reason = "the service answered " + status
	found.Said = strings.TrimSpace(status + "\n" + printableExcerpt(body))
	return found, nil
}

// isFromProbedService reports whether a response can come from the service itself. An HTML page
// comes from a proxy, because the question asks for JSON. Malformed JSON was cut off.
func isFromProbedService(h http.Header, body []byte) bool {
	media, _, _ := mime.ParseMediaType(h.Get("Content-Type"))
	return len(body) == 0 || jsontext.Value(body).IsValid() || media != "text/html" && media != "application/json"
}

// printableExcerpt returns the beginning of a response as text that is safe to print on a
// terminal.
func printableExcerpt(body []byte) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\r':
			return -1
		case r == '\n', r == '\t', unicode.IsPrint(r):
			return r
		}
		return '?'
	}, strings.ToValidUTF8(string(body[:min(len(body), maxShownBytes)]), "?"))
}

// parseFinding reads the verdict from the service's response.
func (q *Question) parseFinding(status int, body []byte) (found Finding) {
	i := slices.IndexFunc(q.Statuses, func(s StatusVerdict) bool { return s.Status == status })
	var reported struct {
		Verdict  string         `json:"verdict"`
		Response jsontext.Value `json:"response"`
		Final    bool           `json:"final"`
	}
	if status == http.StatusOK {
		// If the status has a meaning of its own, this may be a page with an unrelated
		// member "verdict".
		err := json.Unmarshal(body, &reported, json.RejectUnknownMembers(i >= 0))
		if err == nil && (i < 0 || slices.Contains(verdicts, reported.Verdict)) {
			found.Verdict, found.Final, found.Response = reported.Verdict, reported.Final, reported.Response
			return found
		}
	}

	if i < 0 {
		return found
	}
	found.Verdict = q.Statuses[i].Verdict
	if jsontext.Value(body).IsValid() {
		found.Response = body
	} else if len(body) > 0 {
		found.Response, _ = jsontext.AppendQuote(nil, body) // nil if body is not text
	}
	return found
}

var verdicts = []string{"committed", "failed", "not_applied", "unknown"}

// StatusVerdict maps a status of the service to a verdict.
type StatusVerdict struct {
	Status  int
	Verdict string // committed, failed or not_applied
}

// UnmarshalText parses a mapping such as "200=committed" or "404=not_applied".
func (s *StatusVerdict) UnmarshalText(b []byte) error {
	status, verdict, _ := strings.Cut(string(b), "=")
	n, err := strconv.Atoi(strings.TrimSpace(status))
	read := StatusVerdict{n, strings.TrimSpace(verdict)}
	if err != nil {
		return fmt.Errorf("%q is not STATUS=VERDICT, as in 200=committed or 404=not_applied", b)
	}
	if err := read.Validate(); err != nil {
		return err
	}
	*s = read
	return nil
}

// Validate returns an error if the status cannot prove the verdict, for example because
// it also stands for problems of the service itself.
func (s StatusVerdict) Validate() error {
	switch s.Status {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusProxyAuthRequired, http.StatusRequestTimeout,
		http.StatusTooEarly, http.StatusTooManyRequests:
		return fmt.Errorf("%d says nothing of a key: the service did not look for it", s.Status)
	}
	class := s.Status / 100
	switch {
	case s.Status == http.StatusNotFound && s.Verdict == "failed":
		return errors.New("404 does not say that it failed: the request may still be under way; use 404=not_applied")
	case s.Status == http.StatusAccepted && s.Verdict == "committed":
		return errors.New("202 says that the work has not ended")
	case class != 2 && class != 4:
		return fmt.Errorf("%d says nothing of a key: use a status from 200 to 299, or from 400 to 499", s.Status)
	case s.Verdict == "committed" && class == 2, s.Verdict == "failed", s.Verdict == "not_applied":
		return nil
	case s.Verdict == "committed":
		return fmt.Errorf("%d does not say that it happened", s.Status)
	}
	return fmt.Errorf("%q is not a verdict: use committed, failed or not_applied", s.Verdict)
}
