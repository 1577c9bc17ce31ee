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
	"github.com/onced/onced/internal/timeouts"
)

const defaultEndpoint = "http://127.0.0.1:4747"

// apiClient has the flags of a command that calls the HTTP API, and sends its calls. A call tries the
// endpoints in turn until one node decides it. The client keeps no connection state, so a command may
// copy it to change the endpoints or the timeout of some calls. What the responses have shown of the
// cluster is in app.observed, which all copies share.
type apiClient struct {
	endpointList string
	trustFlags   tlsAndLineageFlags
	timeout      time.Duration
	out          outputFormat
	tokenFile    string
	token        string // from tokenFile or the environment; set by endpoints
	ifMatch      uint64 // version that the resource of every call must have; 0: any
}

func (c *apiClient) addFlags(cmd *cobra.Command) {
	c.addConnectionFlags(cmd)
	c.out.addFlag(cmd)
}

// addConnectionFlags is addFlags for a command that has only one output format.
func (c *apiClient) addConnectionFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&c.endpointList, "endpoints", "",
		"base URLs of nodes, comma-separated (default $ONCED_ENDPOINTS, or "+defaultEndpoint+")")
	c.trustFlags.addFlags(cmd)
	cmd.Flags().DurationVar(&c.timeout, "timeout", timeouts.Of(5*time.Second), "timeout of the request to each node")
	addAPITokenFileFlag(cmd, &c.tokenFile)
}

// loadEndpointsAndToken returns the base URLs of the nodes, in the order in which to try them. It
// also checks --timeout and reads the token.
func (c *apiClient) loadEndpointsAndToken(a *app) ([]string, error) {
	from, list := "--endpoints", c.endpointList
	if list == "" {
		from, list = "ONCED_ENDPOINTS", a.getenv("ONCED_ENDPOINTS")
	}
	if list == "" {
		list = defaultEndpoint
	}

	if c.timeout <= 0 {
		return nil, usageErrorf("--timeout %s: use a duration above zero", c.timeout)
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
			return nil, usageErrorf("%s: %s is not a base URL such as %s", from, quote(e), defaultEndpoint)
		}
		endpoints = append(endpoints, e)
	}
	if len(endpoints) == 0 {
		return nil, usageErrorf("%s names no endpoint", from)
	}

	var err error
	c.token, err = a.loadAPIToken(c.tokenFile, endpoints)
	return endpoints, err
}

// refuseEmptyEndpoints refuses --endpoints "$UNSET". The command would go to the default
// address, where another cluster may run.
func (a *app) refuseEmptyEndpoints(cmd *cobra.Command, _ []string) error {
	f := cmd.Flags().Lookup("endpoints")
	if f != nil && f.Changed && f.Value.String() == "" && a.getenv("ONCED_ENDPOINTS") == "" {
		return usageErrorf("--endpoints is empty: name at least one node, such as %s", defaultEndpoint)
	}
	return nil
}

// newCaller returns a caller with the endpoints, credentials and timeout of the flags.
func (c *apiClient) newCaller(a *app) (r apicall.SinglePassCaller, err error) {
	if r.Endpoints, err = c.loadEndpointsAndToken(a); err != nil {
		return r, err
	}
	r.Token, r.Timeout, r.Observed = c.token, c.timeout, cmp.Or(a.observed, &apicall.ObservedCluster{})
	r.Observed.ExpectLineage(c.trustFlags.wantedLineage(a))
	r.Header = http.Header{"User-Agent": {"onced/" + buildVersion()}}
	r.Certificates, err = c.trustFlags.loadCertificates(a)
	return r, err
}

// do sends a call. body is its JSON, or nil if it has none. wait is how long the call
// may wait in addition to the time for a decision. Pass its errors to explainCallError.
func (c *apiClient) do(
	ctx context.Context, a *app, method, path string, body []byte, wait time.Duration,
) (*apicall.Response, error) {
	caller, err := c.newCaller(a)
	if err != nil {
		return nil, err
	}
	claims := method == http.MethodPost && (strings.HasSuffix(path, "/reserve") || strings.HasSuffix(path, "/cancel"))
	return caller.Do(ctx, &apicall.Request{Method: method, Path: path, Body: body, Wait: wait, Match: c.ifMatch, Claims: claims})
}

// openStream sends a GET and returns its response as a stream, which may take up to atMost.
func (c *apiClient) openStream(ctx context.Context, a *app, path string, atMost time.Duration) (io.ReadCloser, error) {
	caller, err := c.newCaller(a)
	if err != nil {
		return nil, err
	}
	r, err := caller.Do(ctx, &apicall.Request{Method: http.MethodGet, Path: path, Wait: atMost, Stream: true})
	if err != nil {
		return nil, err
	}
	return r.Stream, nil
}

// newQuery returns a query from alternating names and values. It leaves out empty values.
func newQuery(parameters ...string) url.Values {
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

// namespaceAPIPath returns the API path of something in a namespace.
func namespaceAPIPath(namespace string, parts ...string) string {
	path := "/v1/namespaces/" + url.PathEscape(namespace)
	for _, p := range parts {
		path += "/" + url.PathEscape(p)
	}
	return path
}
