package recording

import (
	"maps"
	"net/http"
	"slices"
	"strings"
)

// The guard's own headers. A recording has none of them.
const (
	// CorrelationHeader has the id of one request, for its caller, its service and the log.
	CorrelationHeader = "X-Correlation-Id"
	// GuardHeader has the mark by which two guards in a row find out that they claim the same record.
	GuardHeader = "Onced-Guard"
	// ActionHeader is the response header in which a service says what happens to the key.
	ActionHeader = "Onced-Action"
	// TTLHeader is the header with which a service sets how long its response is replayed.
	// The gateway does not pass it on.
	TTLHeader = "Onced-Ttl"
)

// neverRecorded are the headers that are not recorded, even if a rule names them. They
// belong to one connection (RFC 9110 section 7.6.1), to one caller or to one moment, or
// a replay sets them itself.
var neverRecorded = map[string]bool{
	"Connection": true, "Keep-Alive": true, "Proxy-Connection": true, "Proxy-Authenticate": true, "Proxy-Authorization": true,
	"Proxy-Authentication-Info": true, "Te": true, "Trailer": true, "Transfer-Encoding": true, "Upgrade": true,
	"Set-Cookie": true, "Set-Cookie2": true, "Authorization": true, "Www-Authenticate": true,
	"Date": true, "Server": true, "Content-Length": true, CorrelationHeader: true,
	"Idempotent-Replayed": true, "Onced-Outcome": true, "Onced-Response-Omitted": true, GuardHeader: true, ActionHeader: true,
}

// IsNeverRecorded reports whether no rule can record the header with this canonical name.
func IsNeverRecorded(name string) bool { return neverRecorded[name] }

// SelectHeaders returns the headers and trailers of a response that are recorded. If names is not nil,
// only those are. The trailers are kept as headers that a Trailer header names, because older guards
// cannot read a record with another field.
func SelectHeaders(head, trailers http.Header, names []string) [][2]string {
	if len(trailers) == 0 {
		return headersToRecord(head, names)
	}
	head = maps.Clone(head)
	maps.DeleteFunc(head, func(name string, _ []string) bool { return trailers[name] != nil })
	kept, last := headersToRecord(head, names), headersToRecord(trailers, names)
	var announced []string
	for _, line := range last {
		announced = append(announced, line[0])
	}
	if announced != nil {
		kept = append(kept, [2]string{"Trailer", strings.Join(slices.Compact(announced), ", ")})
	}
	return append(kept, last...)
}

// headersToRecord returns the headers of a response that are recorded, sorted by name. Lines
// with the same name keep their order. If names is not nil, only those are recorded.
func headersToRecord(h http.Header, names []string) [][2]string {
	perConnection := ParseConnectionHeader(h)
	list := make([]string, 0, len(h))
	for name := range h {
		switch {
		case neverRecorded[http.CanonicalHeaderKey(name)], strings.HasPrefix(name, http.TrailerPrefix):
		case slices.Contains(perConnection, name):
		case names != nil && !slices.Contains(names, name):
		default:
			list = append(list, name)
		}
	}
	slices.Sort(list)
	kept := make([][2]string, 0, len(list))
	for _, name := range list {
		for _, v := range h[name] {
			kept = append(kept, [2]string{name, v})
		}
	}
	return kept
}

// ParseConnectionHeader returns the header names in Connection headers, in canonical form.
func ParseConnectionHeader(h http.Header) []string {
	var tokens []string
	for _, line := range h["Connection"] {
		for t := range strings.SplitSeq(line, ",") {
			if t = strings.Trim(t, " \t"); t != "" {
				tokens = append(tokens, http.CanonicalHeaderKey(t))
			}
		}
	}
	return tokens
}

func parseHeaderNameList(lines []string) []string {
	return ParseConnectionHeader(http.Header{"Connection": lines})
}

// ExtractTrailers returns the trailers of a response. head has the headers that it began
// with, and final those of its ResponseWriter after the handler has returned.
func ExtractTrailers(head, final http.Header) http.Header {
	if len(head["Trailer"]) == 0 && !hasTrailers(final) {
		return nil
	}
	trailers, announced := http.Header{}, parseHeaderNameList(head["Trailer"])
	for name, lines := range final {
		if plain, prefixed := strings.CutPrefix(name, http.TrailerPrefix); prefixed || slices.Contains(announced, name) {
			for _, line := range lines {
				trailers.Add(plain, line)
			}
		}
	}
	return trailers
}

func hasTrailers(h http.Header) bool {
	for name := range h {
		if strings.HasPrefix(name, http.TrailerPrefix) {
			return true
		}
	}
	return false
}

// WithoutOuterHandlerHeaders returns a handler's own part of head. outer has what outer handlers had set before it ran.
func WithoutOuterHandlerHeaders(head, outer http.Header) http.Header {
	if len(outer) == 0 {
		return head
	}
	own := maps.Clone(head)
	for name, lines := range outer {
		all := own[name]
		if name != "Content-Type" && len(all) > 0 && len(all) >= len(lines) && slices.Equal(all[:len(lines)], lines) {
			own[name] = all[len(lines):]
		}
	}
	return own
}

// IsStreamingContentType reports whether a response is meant to be read while it is written.
func IsStreamingContentType(h http.Header) bool {
	media, _, _ := strings.Cut(h.Get("Content-Type"), ";")
	switch strings.ToLower(strings.TrimSpace(media)) {
	case "text/event-stream", "application/x-ndjson", "application/grpc":
		return true
	}
	return false
}
