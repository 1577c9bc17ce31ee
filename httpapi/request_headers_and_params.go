package httpapi

import (
	"bytes"
	"encoding/json/jsontext"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

func invalidRequestError(detail string) *idem.Error {
	return &idem.Error{Code: idem.CodeInvalidRequest, Detail: detail}
}

// quoteAndTruncate returns a caller's text for use in a detail: quoted, escaped and shortened.
func quoteAndTruncate(s string) string {
	const longest = 40
	if len(s) > longest {
		return strconv.QuoteToASCII(s[:longest]) + "..."
	}
	return strconv.QuoteToASCII(s)
}

// checkMediaType accepts only application/json without compression, and only UTF-8 if a
// charset is given.
func checkMediaType(h http.Header) *idem.Error {
	types := h["Content-Type"]
	if len(types) == 1 && types[0] == "application/json" && len(h["Content-Encoding"]) == 0 {
		return nil
	}
	refused := &idem.Error{Code: idem.CodeUnsupportedMediaType}
	if len(types) != 1 {
		return refused
	}
	if enc := h["Content-Encoding"]; len(enc) > 1 || len(enc) == 1 && !strings.EqualFold(enc[0], "identity") {
		return refused
	}
	media, params, err := mime.ParseMediaType(types[0])
	if err != nil || media != "application/json" {
		return refused
	}
	for name, v := range params {
		if name != "charset" || !strings.EqualFold(v, "utf-8") {
			return refused
		}
	}
	return nil
}

// parseTimeoutHeader reads Onced-Timeout. The call's timeout is the shorter of that and the
// server's own.
func (c *call) parseTimeoutHeader() *idem.Error {
	c.timeout = c.srv.timeout
	lines := c.r.Header["Onced-Timeout"]
	switch len(lines) {
	case 0:
		return nil
	case 1:
	default:
		return invalidRequestError("Onced-Timeout header is there more than once")
	}
	d, err := idem.ParseDuration("Onced-Timeout header", lines[0], time.Millisecond, 24*time.Hour)
	if err != nil {
		return err
	}
	c.timeout = min(c.timeout, d)
	return nil
}

// setCommandDeadline sets the log time after which the caller of a command without a token no
// longer waits for it.
func (c *call) setCommandDeadline(cmd *fsm.Command) { cmd.NotAfterUs = int64(c.notAfter) }

// parseDeadlineHeader reads Onced-Deadline, a log time in the format of Onced-Time.
func (c *call) parseDeadlineHeader() *idem.Error {
	lines := c.r.Header["Onced-Deadline"]
	if len(lines) == 0 {
		return nil
	}
	at, ok := parseDeadline(lines[0])
	if !ok || len(lines) > 1 {
		return invalidRequestError("Onced-Deadline header must be one time, as Onced-Time gives them")
	}
	c.notAfter = at
	return nil
}

func parseDeadline(s string) (_ fsm.Time, ok bool) {
	at, err := time.Parse(time.RFC3339, s)
	return max(1, fsm.TimeOf(at)), err == nil && at.Year() >= 1970 && at.Year() <= 9999
}

// parseDigestVersionHeader reads Onced-Digest-Version. It returns 0 without the header.
func parseDigestVersionHeader(h http.Header) (uint32, *idem.Error) {
	lines := h[idem.DigestVersionHeader]
	if len(lines) == 0 {
		return 0, nil
	}
	version, err := strconv.ParseUint(lines[0], 10, 8)
	if err != nil || version == 0 || len(lines) > 1 {
		return 0, invalidRequestError(idem.DigestVersionHeader + " header must be one number from 1 to 255")
	}
	return uint32(version), nil
}

// parseIfMatchVersion reads If-Match, which must be one strong entity tag: the version as in
// ETag. It returns 0 without the header.
func parseIfMatchVersion(h http.Header) (uint64, *idem.Error) {
	lines := h["If-Match"]
	if len(lines) == 0 {
		return 0, nil
	}
	if len(lines) == 1 {
		s := strings.Trim(lines[0], " \t")
		if len(s) > 2 && s[0] == '"' && s[len(s)-1] == '"' && s[1] != '0' && s[1] != '+' {
			if v, err := strconv.ParseUint(s[1:len(s)-1], 10, 64); err == nil {
				return v, nil
			}
		}
	}
	return 0, invalidRequestError(`If-Match header must be one version in quotes, as ETag gave it, such as "3"`)
}

// decodeStringField reads a string member, and reports whether it is present. null counts as
// present.
func decodeStringField(name string, v jsontext.Value) (s string, present bool, err *idem.Error) {
	switch {
	case v == nil:
		return "", false, nil
	case v.Kind() == 'n':
		return "", true, nil
	case v.Kind() != '"':
		return "", true, invalidRequestError(name + " must be a string")
	}
	if bytes.IndexByte(v, '\\') < 0 {
		return string(v[1 : len(v)-1]), true, nil // the decoder that read v has checked the rest
	}
	text, fault := jsontext.AppendUnquote(nil, v)
	if fault != nil {
		return "", true, invalidRequestError(name + " is not a well-formed string")
	}
	return string(text), true, nil
}

// keyFieldAliases are the two names of the key in a body. They are kept as raw JSON because
// null means that the key is missing. It must not count as an absent member, for which
// the header or a fingerprint would be used (B55). Only a null idempotencyKey beside a key, in the
// body or the header, counts as absent.
type keyFieldAliases struct {
	Key            jsontext.Value `json:"key"`
	IdempotencyKey jsontext.Value `json:"idempotencyKey"`
}

// keyFromBodyOrHeader returns the key of a call from the body or the header, in the order of
// docs/reference/api.md, or "" if neither has one. If one is malformed or two differ, the call is
// refused: nothing falls back.
func (k *keyFieldAliases) keyFromBodyOrHeader(header []string) (string, *idem.Error) {
	first, has, err := decodeStringField("key", k.Key)
	if err != nil {
		return "", err
	}
	second, hasSecond, err := decodeStringField("idempotencyKey", k.IdempotencyKey)
	if err != nil {
		return "", err
	}
	if isAbsentOrNull(k.IdempotencyKey) && (has || len(header) > 0) {
		hasSecond = false
	}

	key := first
	if !has {
		key = second
	}
	if has || hasSecond {
		if err := idem.CheckKey(key); err != nil {
			return "", err
		}
		if has && hasSecond && first != second {
			return "", &idem.Error{Code: idem.CodeKeyInvalid, Detail: "key and idempotencyKey differ: send one of them"}
		}
	}

	fromHeader, present, err := idem.HeaderKey(header)
	switch {
	case err != nil:
		return "", err
	case present && (has || hasSecond) && fromHeader != key:
		return "", &idem.Error{
			Code:   idem.CodeKeyInvalid,
			Detail: "the body's key and the Idempotency-Key header differ: send one of them",
		}
	case present:
		key = fromHeader
	}
	return key, nil
}

// parseLimitParam reads the limit parameter: 1 to maxLimit, or defaultLimit if it is absent.
func (c *call) parseLimitParam(defaultLimit, maxLimit int) (int, *idem.Error) {
	s, ok := c.query["limit"]
	if !ok {
		return defaultLimit, nil
	}
	n, err := strconv.ParseUint(s, 10, 32)
	if err != nil || s[0] == '+' || n < 1 || n > uint64(maxLimit) {
		return 0, invalidRequestError("limit must be a whole number from 1 to " + strconv.Itoa(maxLimit))
	}
	return int(n), nil
}

// parseReadConsistency reads the consistency and minIndex parameters.
func (c *call) parseReadConsistency() (fsm.ReadOptions, *idem.Error) {
	o := fsm.ReadOptions{Strong: true}
	if s, ok := c.query["consistency"]; ok {
		switch s {
		case "strong":
		case "local":
			o.Strong = !c.srv.node.Current() // an old state may accept a revoked token
		default:
			return o, invalidRequestError("consistency must be strong or local")
		}
	}
	if s, ok := c.query["minIndex"]; ok {
		n, err := strconv.ParseUint(s, 10, 64)
		if err != nil {
			return o, invalidRequestError("minIndex must be a whole number, as Onced-Index gave it")
		}
		o.MinIndex = n
	}
	return o, nil
}
