package recording

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"io"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// Header returns the lines of a header as one list.
func (resp *Response) Header(name string) string {
	var lines []string
	for _, h := range resp.Headers {
		if strings.EqualFold(h[0], name) {
			lines = append(lines, h[1])
		}
	}
	return strings.Join(lines, ", ")
}

// trailerNames returns the names of the recorded headers that are sent after the body.
func (resp *Response) trailerNames() []string {
	if names := resp.Header("Trailer"); names != "" {
		return parseHeaderNameList([]string{names})
	}
	return nil
}

// Replay sends the response as a replay for q.
func (resp *Response) Replay(w http.ResponseWriter, q *http.Request) {
	h := w.Header()
	compressed := HasContentEncoding(h)
	body, length, decoded := resp.bodyInAcceptedEncoding(q)
	trailers := resp.trailerNames()
	if decoded {
		trailers = slices.DeleteFunc(trailers, func(name string) bool { return slices.Contains(encodingHeaders, name) })
	}

	// Which lines are sent depends on the headers of outer handlers, so h changes only afterwards.
	lines := slices.DeleteFunc(slices.Clone(resp.Headers), func(kept [2]string) bool {
		name := http.CanonicalHeaderKey(kept[0])
		return neverRecorded[name] || slices.Contains(trailers, name) || decoded && slices.Contains(encodingHeaders, name) ||
			strings.HasPrefix(name, "Access-Control-") && h[name] != nil || // made for this caller's origin
			slices.Contains(cumulativeHeaders, name) && slices.Contains(h[name], kept[1])
	})

	for i, line := range lines {
		if name := http.CanonicalHeaderKey(line[0]); slices.Contains(cumulativeHeaders, name) {
			lines[i][0] = name
		} else {
			delete(h, name)
		}
	}
	for _, line := range lines {
		h[line[0]] = append(slices.Clip(h[line[0]]), line[1])
	}

	if _, typed := h["Content-Type"]; !typed {
		h["Content-Type"] = nil // do not guess it: the original response had none
	}
	h.Set("Idempotent-Replayed", "true")
	if resp.Omitted {
		h.Set("Onced-Response-Omitted", "true")
	}
	if len(trailers) > 0 {
		h.Set("Trailer", strings.Join(trailers, ", "))
	} else if StatusAllowsBody(resp.Status) && !compressed {
		h.Set("Content-Length", strconv.FormatInt(length, 10))
	}

	w.WriteHeader(resp.Status)
	_, _ = body.WriteTo(w) // a caller that has disconnected will repeat its request
	for _, line := range resp.Headers {
		if name := http.CanonicalHeaderKey(line[0]); slices.Contains(trailers, name) && !neverRecorded[name] {
			h.Add(name, line[1])
		}
	}
}

var (
	// cumulativeHeaders are the headers to which a handler and an outer middleware both add.
	cumulativeHeaders = []string{"Vary", "Link", "Server-Timing"}
	// encodingHeaders are the headers that describe the encoded bytes.
	encodingHeaders = []string{"Content-Encoding", "Content-Digest", "Repr-Digest", "Digest", "Content-Md5"}
)

// HasContentEncoding reports whether an outer middleware will change the length of the body.
func HasContentEncoding(outer http.Header) bool { return len(outer["Content-Encoding"]) > 0 }

// bodyInAcceptedEncoding returns the body in an encoding that q accepts. It is decoded twice instead of
// being kept, because it may grow a thousandfold.
func (resp *Response) bodyInAcceptedEncoding(q *http.Request) (body io.WriterTo, length int64, decoded bool) {
	if isGzip(resp.Header("Content-Encoding")) && !acceptsGzip(q.Header) {
		if z, err := gzip.NewReader(resp.body.newReader()); err == nil {
			if n, err := io.Copy(io.Discard, z); err == nil && z.Reset(resp.body.newReader()) == nil {
				return bufio.NewReaderSize(z, len(copyBuffer{})), n, true
			}
		}
	}
	return resp.body, resp.body.length, resp.Omitted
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
