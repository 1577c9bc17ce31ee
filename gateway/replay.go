package gateway

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"io"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/onced/onced/idem"
)

// answerFor returns the answer in a settled record, for the caller of this claim.
func (c *claim) answerFor(rec *idem.Record) (*answer, error) {
	a, err := answerOf(rec)
	if err != nil {
		return nil, err
	}
	for i, h := range a.headers {
		if strings.EqualFold(h[0], "Location") {
			a.headers[i][1] = c.g.rules.Load().relocate(h[1], c.in.r, c.rule)
		}
	}
	return a, nil
}

// header returns the lines of a header as one list.
func (a *answer) header(name string) string {
	var lines []string
	for _, h := range a.headers {
		if strings.EqualFold(h[0], name) {
			lines = append(lines, h[1])
		}
	}
	return strings.Join(lines, ", ")
}

// trailers returns the names of the recorded headers that are sent after the body.
func (a *answer) trailers() []string {
	if names := a.header("Trailer"); names != "" {
		return connectionList([]string{names})
	}
	return nil
}

// write sends the answer as a replay for q.
func (a *answer) write(w http.ResponseWriter, q *http.Request) {
	h := w.Header()
	compressed := compresses(h)
	body, length, decoded := a.bodyFor(q)
	trailers := a.trailers()
	if decoded {
		trailers = slices.DeleteFunc(trailers, func(name string) bool { return slices.Contains(ofEncoding, name) })
	}
	// Which lines are sent depends on the headers of outer handlers, so h changes only afterwards.
	lines := slices.DeleteFunc(slices.Clone(a.headers), func(kept [2]string) bool {
		name := http.CanonicalHeaderKey(kept[0])
		return neverKept[name] || slices.Contains(trailers, name) || decoded && slices.Contains(ofEncoding, name) ||
			strings.HasPrefix(name, "Access-Control-") && h[name] != nil || // made for this caller's origin
			slices.Contains(cumulative, name) && slices.Contains(h[name], kept[1])
	})
	for i, line := range lines {
		if name := http.CanonicalHeaderKey(line[0]); slices.Contains(cumulative, name) {
			lines[i][0] = name
		} else {
			delete(h, name)
		}
	}
	for _, line := range lines {
		h[line[0]] = append(slices.Clip(h[line[0]]), line[1])
	}
	if _, typed := h["Content-Type"]; !typed {
		h["Content-Type"] = nil // do not guess it: the original answer had none
	}
	h.Set("Idempotent-Replayed", "true")
	if a.omitted {
		h.Set("Onced-Response-Omitted", "true")
	}
	if len(trailers) > 0 {
		h.Set("Trailer", strings.Join(trailers, ", "))
	} else if bodyAllowed(a.status) && !compressed {
		h.Set("Content-Length", strconv.FormatInt(length, 10))
	}
	w.WriteHeader(a.status)
	_, _ = io.Copy(w, body) // a caller that has disconnected will repeat its request
	for _, line := range a.headers {
		if name := http.CanonicalHeaderKey(line[0]); slices.Contains(trailers, name) && !neverKept[name] {
			h.Add(name, line[1])
		}
	}
}

var (
	// cumulative are the headers to which a handler and an outer middleware both add.
	cumulative = []string{"Vary", "Link", "Server-Timing"}
	// ofEncoding are the headers that describe the encoded bytes.
	ofEncoding = []string{"Content-Encoding", "Content-Digest", "Repr-Digest", "Digest", "Content-Md5"}
)

// compresses reports whether an outer middleware will change the length of the body.
func compresses(outer http.Header) bool { return len(outer["Content-Encoding"]) > 0 }

// bodyFor returns the body in an encoding that q accepts. It is decoded twice instead of
// being kept, because it may grow a thousandfold.
func (a *answer) bodyFor(q *http.Request) (body io.Reader, length int64, decoded bool) {
	if isGzip(a.header("Content-Encoding")) && !acceptsGzip(q.Header) {
		if z, err := gzip.NewReader(bytes.NewReader(a.body)); err == nil {
			if n, err := io.Copy(io.Discard, z); err == nil && z.Reset(bytes.NewReader(a.body)) == nil {
				return z, n, true
			}
		}
	}
	return bytes.NewReader(a.body), int64(len(a.body)), a.omitted
}

func isGzip(coding string) bool {
	return strings.EqualFold(coding, "gzip") || strings.EqualFold(coding, "x-gzip")
}

// acceptsGzip reads Accept-Encoding. Clients that do not send it decode nothing.
func acceptsGzip(h http.Header) (accepts bool) {
	for item := range strings.SplitSeq(strings.Join(h["Accept-Encoding"], ","), ",") {
		coding, params, err := mime.ParseMediaType(item)
		weight, _ := strconv.ParseFloat(cmp.Or(params["q"], "1"), 64)
		switch {
		case err != nil:
		case isGzip(coding):
			return weight > 0
		case coding == "*":
			accepts = weight > 0
		}
	}
	return accepts
}
