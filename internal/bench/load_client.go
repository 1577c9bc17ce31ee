package bench

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net/url"
	"strconv"
	"strings"
)

// tokenLength is the length of the longest token, a uint64.
const tokenLength = 20

// requestTemplate is a prepared request, with placeholders for a key and a token.
type requestTemplate struct {
	bytes      []byte
	key, token int // their offsets; -1: it has none
}

func newRequestTemplate(head func(path string, length int) []byte, path, body string) requestTemplate {
	b := append(head(path, len(body)), body...)
	return requestTemplate{b, bytes.Index(b, []byte(keyMark)), bytes.Index(b, []byte(tokenMark))}
}

var (
	keyMark   = strings.Repeat("K", keyLength)
	tokenMark = strings.Repeat("T", tokenLength) + `"`
)

// fillKeyAndFencingToken inserts key and token. A shorter token is followed by white space, so that
// the length of the request does not change.
func (t *requestTemplate) fillKeyAndFencingToken(key *benchKey, token []byte) []byte {
	copy(t.bytes[t.key:], key[:])
	if t.token >= 0 {
		at := t.bytes[t.token : t.token+tokenLength+1]
		n := copy(at[:tokenLength], token)
		at[n] = '"'
		for i := n + 1; i < len(at); i++ {
			at[i] = ' '
		}
	}
	return t.bytes
}

// connWithTemplates is a connection with the prepared requests for its first endpoint.
type connWithTemplates struct {
	*httpConn
	head            func(path string, length int) []byte
	reserve, commit requestTemplate
}

// loadClient is one client: its connections and the keys that it makes. Only one
// goroutine may use it.
type loadClient struct {
	workload *Onced
	client   int
	conns    []*connWithTemplates
	calls    int // over all connections; selects the next one
	keysMade uint64
	key      benchKey
	token    [tokenLength]byte
	batch    batchBuffers
}

func newLoadClient(o *Onced, client int) (*loadClient, error) {
	addresses := make([]string, len(o.Endpoints))
	paths := make([]string, len(o.Endpoints))
	secure := false
	for i, e := range o.Endpoints {
		u, err := url.Parse(e)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
			return nil, &transportError{codeNoConnection, invalidURLError(e)}
		}
		if i > 0 && secure != (u.Scheme == "https") {
			return nil, &transportError{codeNoConnection, errors.New("some endpoints have http:// and some https://")}
		}
		secure = u.Scheme == "https"
		addresses[i], paths[i] = u.Host, strings.TrimRight(u.Path, "/")
		if u.Port() == "" {
			addresses[i] += map[bool]string{false: ":80", true: ":443"}[secure]
		}
	}

	token := ""
	if o.Token != "" {
		token = "\r\nAuthorization: Bearer " + o.Token
	}

	c := &loadClient{workload: o, client: client}
	connCount, first := 1, client
	switch o.Spread {
	case SpreadLeader:
		first = 0
	case SpreadAll:
		connCount = len(addresses)
	}

	for i := range connCount {
		at := (first + i) % len(addresses)
		conn := &connWithTemplates{httpConn: newHTTPConn(addresses, at)}
		if secure {
			conn.httpConn.tls = o.clientTLS
		}

		base := paths[at] + "/v1/namespaces/" + url.PathEscape(o.Namespace)
		conn.head = func(path string, length int) []byte {
			return []byte("POST " + base + path + " HTTP/1.1\r\nHost: " + addresses[at] + token +
				"\r\nContent-Type: application/json\r\nContent-Length: " + strconv.Itoa(length) + "\r\n\r\n")
		}
		conn.reserve = newRequestTemplate(conn.head, "/reserve", `{"key":"`+keyMark+`"}`)
		conn.commit = newRequestTemplate(conn.head, "/commit",
			`{"key":"`+keyMark+`","token":"`+tokenMark+`,"response":`+string(o.commitPayload())+`}`)
		c.conns = append(c.conns, conn)
	}
	return c, nil
}

// clientTLS returns the configuration for one connection.
func (o *Onced) clientTLS() *tls.Config {
	if o.Certificates == nil {
		return &tls.Config{}
	}
	return o.Certificates.ClientConfig()
}

type invalidURLError string

func (e invalidURLError) Error() string {
	return strconv.Quote(string(e)) + " is not a base URL with http:// or https://"
}

// nextConn returns the connection for the next call.
func (c *loadClient) nextConn() *connWithTemplates {
	if len(c.conns) == 1 {
		return c.conns[0]
	}
	c.calls++
	return c.conns[c.calls%len(c.conns)]
}

// nextNewKey returns a new key.
func (c *loadClient) nextNewKey() *benchKey {
	c.workload.keys.writeKey(&c.key, c.client, c.keysMade)
	c.keysMade++
	return &c.key
}

// reserveOutcome is the response to a reserve.
type reserveOutcome int

const (
	refusedOutcome reserveOutcome = iota // the error says why
	granted
	replayed
)

// reserve reserves a key. The token is valid until the next call.
func (c *loadClient) reserve(ctx context.Context, key *benchKey) (reserveOutcome, []byte, error) {
	l := c.nextConn()
	status, body, err := l.roundTrip(ctx, l.reserve.fillKeyAndFencingToken(key, nil))
	switch {
	case err != nil:
		return refusedOutcome, nil, err
	case status == 201:
		if token := jsonStringField(body, `"token":"`); len(token) > 0 && len(token) <= tokenLength {
			n := copy(c.token[:], token)
			return granted, c.token[:n], nil
		}
		return refusedOutcome, nil, &transportError{codeBadResponse, responseCodeError("a grant without a token")}
	case status == 200 && bytes.HasPrefix(body, []byte(`{"outcome":"replayed"`)):
		if !c.workload.replayHasCommittedPayload(body) {
			return refusedOutcome, nil, responseCodeError(codeOtherResponse)
		}
		return replayed, nil, nil
	}
	return refusedOutcome, nil, errorFromResponse(status, body)
}

// commit commits a key with the response of the workload.
func (c *loadClient) commit(ctx context.Context, key *benchKey, token []byte) error {
	l := c.nextConn()
	status, body, err := l.roundTrip(ctx, l.commit.fillKeyAndFencingToken(key, token))
	if err != nil {
		return err
	}
	if status != 200 {
		return errorFromResponse(status, body)
	}
	return nil
}
