package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
)

const (
	defaultEndpoint = "http://127.0.0.1:4747"
	maxReplyBytes   = 64 << 20
)

// apiClient sends a call to one node after the other until one answers. It is kept
// simple: each call tries every node at most once.
//
// Trying the next node after a broken connection is safe. Every call that changes
// anything carries an attemptId or a token, which is the same on each try, so the state
// machine returns the same answer again.
type apiClient struct {
	endpointList string
	trust        trust
	timeout      time.Duration
	out          output
	tokenFile    string
	token        string // from tokenFile or the environment; set by endpoints
	ifMatch      string // If-Match header of every call; "": none
	lastEvent    string // Last-Event-ID header of every call; "": none
}

func (c *apiClient) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&c.endpointList, "endpoints", "", "base URLs of nodes, comma-separated (default $ONCED_ENDPOINTS, or "+defaultEndpoint+")")
	c.trust.addFlags(cmd)
	cmd.Flags().DurationVar(&c.timeout, "timeout", 5*time.Second, "how long each node may take to decide")
	addTokenFlag(cmd, &c.tokenFile)
	c.out.addFlag(cmd)
}

// endpoints returns the base URLs of the nodes, in the order in which to try them. It
// also checks --timeout and reads the token.
func (c *apiClient) endpoints(a *app) ([]string, error) {
	from, list := "--endpoints", c.endpointList
	if list == "" {
		from, list = "ONCED_ENDPOINTS", a.getenv("ONCED_ENDPOINTS")
	}
	if list == "" {
		list = defaultEndpoint
	}
	if c.timeout <= 0 {
		return nil, usagef("--timeout %s: use a duration above zero", c.timeout)
	}
	var endpoints []string
	for _, e := range strings.Split(list, ",") {
		e = strings.TrimRight(strings.TrimSpace(e), "/")
		if e == "" {
			continue
		}
		if !strings.Contains(e, "://") {
			e = "http://" + e
		}
		u, err := url.Parse(e)
		if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
			return nil, usagef("%s: %s is not a base URL such as %s", from, quote(e), defaultEndpoint)
		}
		endpoints = append(endpoints, e)
	}
	if len(endpoints) == 0 {
		return nil, usagef("%s names no endpoint", from)
	}
	var err error
	c.token, err = a.token(c.tokenFile, endpoints)
	return endpoints, err
}

// reply is a node's answer.
type reply struct {
	status int
	body   []byte
	at     time.Time // the cluster's time
}

// unreachableError means that no node answered a call.
type unreachableError struct {
	err  error // from the last node
	sent bool  // a request may have reached a node
}

func (e *unreachableError) Error() string { return e.err.Error() }
func (e *unreachableError) Unwrap() error { return e.err }

// problemError is an answer with a status other than 2xx.
type problemError struct {
	status  int
	problem idem.Problem
	body    []byte
}

func (e *problemError) Error() string { return e.problem.Detail }

// do sends a call. body is its JSON, or nil if it has none. wait is how long the call
// may wait in addition to the time for a decision. If a node cannot be reached, breaks
// the connection or answers 503, do tries the next one. The error is a *problemError,
// an *unreachableError, an *exitError or the error of ctx.
func (c *apiClient) do(ctx context.Context, a *app, method, path string, body []byte, wait time.Duration) (*reply, error) {
	endpoints, err := c.endpoints(a)
	if err != nil {
		return nil, err
	}
	client, err := c.httpClient(a, wait)
	if err != nil {
		return nil, err
	}
	var problem *problemError
	unreachable := &unreachableError{}
	for _, endpoint := range endpoints {
		r, err := c.once(ctx, client, method, endpoint+path, body)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err != nil {
			unreachable.err = err
			unreachable.sent = unreachable.sent || !notSent(err)
			continue
		}
		if r.status/100 == 2 {
			return r, nil
		}
		if problem, err = asProblem(endpoint, r); err != nil {
			return nil, err
		}
		if r.status != http.StatusServiceUnavailable {
			return nil, problem
		}
		unreachable.sent = unreachable.sent || problem.problem.Applied != idem.AppliedNo
	}
	if problem == nil {
		return nil, unreachable
	}
	if unreachable.sent {
		problem.problem.Applied = idem.AppliedUnknown // one of the nodes may have applied it
	}
	return nil, problem
}

// httpClient returns an HTTP client for one call.
func (c *apiClient) httpClient(a *app, wait time.Duration) (*http.Client, error) {
	certificates, err := c.trust.open(a)
	if err != nil {
		return nil, err
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.DisableKeepAlives = true
	certificates.Use(transport, &net.Dialer{})
	// The node answers within timeout + wait. The extra second is for the network.
	return &http.Client{Transport: transport, Timeout: c.timeout + wait + time.Second}, nil
}

// open sends a GET request and returns the body of the answer as a stream, which may
// take up to atMost. If a node cannot be reached, or answers 503 or 429, open tries the
// next one. It returns the same errors as do.
func (c *apiClient) open(ctx context.Context, a *app, path string, atMost time.Duration) (io.ReadCloser, error) {
	endpoints, err := c.endpoints(a)
	if err != nil {
		return nil, err
	}
	client, err := c.httpClient(a, atMost)
	if err != nil {
		return nil, err
	}
	client.Transport.(*http.Transport).ResponseHeaderTimeout = c.timeout + time.Second
	var problem *problemError
	for _, endpoint := range endpoints {
		res, sent := c.send(ctx, client, http.MethodGet, endpoint+path, nil)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if sent != nil {
			err = &unreachableError{err: sent}
			continue
		}
		if res.StatusCode == http.StatusOK {
			return res.Body, nil
		}
		r, read := readReply(res)
		if read != nil {
			err = &unreachableError{err: read}
			continue
		}
		if problem, err = asProblem(endpoint, r); err != nil {
			return nil, err
		}
		if r.status != http.StatusServiceUnavailable && r.status != http.StatusTooManyRequests {
			break
		}
	}
	if problem != nil {
		return nil, problem
	}
	return nil, err
}

func (c *apiClient) once(ctx context.Context, client *http.Client, method, url string, body []byte) (*reply, error) {
	res, err := c.send(ctx, client, method, url, body)
	if err != nil {
		return nil, err
	}
	return readReply(res)
}

func readReply(res *http.Response) (*reply, error) {
	defer res.Body.Close()
	b, err := io.ReadAll(io.LimitReader(res.Body, maxReplyBytes))
	if err != nil {
		return nil, err
	}
	at, err := time.Parse(time.RFC3339, res.Header.Get("Onced-Time"))
	if err != nil {
		at = time.Now() // answers without a decision have no Onced-Time
	}
	return &reply{res.StatusCode, b, at}, nil
}

func (c *apiClient) send(ctx context.Context, client *http.Client, method, url string, body []byte) (*http.Response, error) {
	var r io.Reader
	if body != nil {
		r = bytes.NewReader(body)
	}
	req, err := http.NewRequestWithContext(ctx, method, url, r)
	if err != nil {
		return nil, err
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	if c.ifMatch != "" {
		req.Header.Set("If-Match", c.ifMatch)
	}
	if c.lastEvent != "" {
		req.Header.Set("Last-Event-ID", c.lastEvent)
	}
	req.Header.Set("Onced-Timeout", c.timeout.String())
	req.Header.Set("User-Agent", "onced/"+buildVersion())
	return client.Do(req)
}

// notSent reports whether err means that no byte of the call reached a node.
func notSent(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// asProblem parses an error answer. It returns an error if the answer does not come
// from a node. A 503 from a proxy counts as the problem "unavailable".
func asProblem(endpoint string, r *reply) (*problemError, error) {
	p := &problemError{status: r.status, body: r.body}
	if err := json.Unmarshal(r.body, &p.problem); err == nil && p.problem.Code != "" {
		if p.problem.Detail == "" {
			p.problem.Detail = p.problem.Title
		}
		return p, nil
	}
	if r.status == http.StatusServiceUnavailable { // from a proxy in between
		p.problem.Code = idem.CodeUnavailable
		p.problem.Detail = endpoint + " answered 503"
		p.problem.Applied = idem.AppliedUnknown
		return p, nil
	}
	hint := "check --endpoints and ONCED_ENDPOINTS"
	if strings.HasPrefix(endpoint, "http://") && bytes.Contains(r.body, []byte("https://")) {
		hint = "it speaks TLS: write https:// for http:// in --endpoints or ONCED_ENDPOINTS"
	}
	return nil, &exitError{
		exitFor("", r.status),
		fmt.Sprintf("%s answered %d, and not as a node of onced does", endpoint, r.status),
		hint,
	}
}

// queryOf returns a query from names and values in turn. It leaves out empty values.
func queryOf(parameters ...string) url.Values {
	query := url.Values{}
	for i := 0; i < len(parameters); i += 2 {
		if parameters[i+1] != "" {
			query.Set(parameters[i], parameters[i+1])
		}
	}
	return query
}

func withQuery(path string, query url.Values) string {
	if len(query) == 0 {
		return path
	}
	return path + "?" + query.Encode()
}

// namespacePath returns the API path of something in a namespace.
func namespacePath(namespace string, parts ...string) string {
	path := "/v1/namespaces/" + url.PathEscape(namespace)
	for _, p := range parts {
		path += "/" + url.PathEscape(p)
	}
	return path
}
