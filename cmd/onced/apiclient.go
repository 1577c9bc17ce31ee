package main

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/internal/apicall"
)

const defaultEndpoint = "http://127.0.0.1:4747"

// apiClient has the flags of a command that calls the API.
type apiClient struct {
	endpointList string
	trust        trust
	timeout      time.Duration
	out          output
	tokenFile    string
	token        string // from tokenFile or the environment; set by endpoints
	ifMatch      uint64 // version that the resource of every call must have; 0: any
}

func (c *apiClient) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&c.endpointList, "endpoints", "", "base URLs of nodes, comma-separated (default $ONCED_ENDPOINTS, or "+defaultEndpoint+")")
	c.trust.addFlags(cmd)
	cmd.Flags().DurationVar(&c.timeout, "timeout", 5*time.Second, "timeout of the request to each node")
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

// refuseEmptyEndpoints refuses --endpoints "$UNSET". The command would go to the default
// address, where another cluster may run.
func (a *app) refuseEmptyEndpoints(cmd *cobra.Command, _ []string) error {
	f := cmd.Flags().Lookup("endpoints")
	if f != nil && f.Changed && f.Value.String() == "" && a.getenv("ONCED_ENDPOINTS") == "" {
		return usagef("--endpoints is empty: name at least one node, such as %s", defaultEndpoint)
	}
	return nil
}

// round returns what sends calls as the flags say.
func (c *apiClient) round(a *app) (r apicall.Round, err error) {
	if r.Endpoints, err = c.endpoints(a); err != nil {
		return r, err
	}
	r.Token, r.Timeout, r.Heard = c.token, c.timeout, cmp.Or(a.heard, &apicall.Heard{})
	r.Heard.ExpectLineage(c.trust.wantedLineage(a))
	r.Header = http.Header{"User-Agent": {"onced/" + buildVersion()}}
	r.Certificates, err = c.trust.open(a)
	return r, err
}

// do sends a call. body is its JSON, or nil if it has none. wait is how long the call
// may wait in addition to the time for a decision. callError explains its errors.
func (c *apiClient) do(ctx context.Context, a *app, method, path string, body []byte, wait time.Duration) (*apicall.Answer, error) {
	round, err := c.round(a)
	if err != nil {
		return nil, err
	}
	claims := method == http.MethodPost && (strings.HasSuffix(path, "/reserve") || strings.HasSuffix(path, "/cancel"))
	return round.Do(ctx, &apicall.Request{Method: method, Path: path, Body: body, Wait: wait, Match: c.ifMatch, Claims: claims})
}

// open is do for a GET whose answer is a stream, which may take up to atMost.
func (c *apiClient) open(ctx context.Context, a *app, path string, atMost time.Duration) (io.ReadCloser, error) {
	round, err := c.round(a)
	if err != nil {
		return nil, err
	}
	r, err := round.Do(ctx, &apicall.Request{Method: http.MethodGet, Path: path, Wait: atMost, Stream: true})
	if err != nil {
		return nil, err
	}
	return r.Stream, nil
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
