package apicall

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
)

// NoNode is the detail of a Caller's problem when no response has come from a node.
const NoNode = "no node of onced answered: check the endpoints"

// NotFromNodeError is a response that no node of onced sends, such as a proxy's sign-in page.
type NotFromNodeError struct {
	Endpoint string
	Response *Response
	Sent     bool // set by a SinglePassCaller: the call may have reached a node all the same
}

func (e *NotFromNodeError) Error() string {
	kind := e.Response.Header.Get("Content-Type")
	if kind != "" {
		kind = " (" + kind + ")"
	}
	if e.Response.Status == http.StatusBadRequest && bytes.Contains(e.Response.Body, []byte("speaks HTTPS")) {
		return e.Endpoint + " expects TLS: use https://"
	}
	return fmt.Sprintf("%s answered %d%s, and the response is not from an onced node", e.Endpoint, e.Response.Status, kind)
}

// HasNodeID reports whether the response has a node's name, as each that a node sends has.
func (resp *Response) HasNodeID() bool { return resp.Header.Get("Onced-Node") != "" }

// requiredMembers are the members by which a node's response is recognised when a proxy has removed
// its headers. The first pattern that matches method and path counts.
var requiredMembers = []struct{ call, members string }{
	{"POST /v1/namespaces/*/hold", "name policy"},
	{"POST /v1/namespaces/*/open", "name policy"},
	{"POST /v1/namespaces/*/settle", "recorded unchanged"},
	{"POST /v1/namespaces/*/batch", "results"},
	{"POST /v1/namespaces/*/*", "outcome record"},
	{"GET /v1/namespaces/*/records/*/events", "events"},
	{"GET /v1/namespaces/*/records/*", "key status"},
	{"GET /v1/namespaces/*/records", "records"},
	{"GET /v1/namespaces/*", "name policy"},
	{"PUT /v1/namespaces/*", "name policy"},
	{"GET /v1/namespaces", "namespaces"},
	{"POST /v1/sweep", "removed more"},
	{"GET /v1/audit", "entries"},
	{"GET /v1/uncertain", "total"},
	{"GET /v1/find", "records"},
	{"GET /v1/search", "records scanned"},
	{"GET /v1/whoami", "credentials role"},
	{"GET /v1/tokens", "tokens"},
	{"POST /v1/tokens", "role secrets"},
	{"POST /v1/tokens/*/rotate", "role secrets"},
	{"GET /v1/stats", "namespaces"},
	{"GET /v1/cluster", "nodes quorum"},
	{"POST /v1/cluster/upgrade", "active possible"},
	{"POST /v1/cluster/encryption", "currentKey keys"},
	{"POST /v1/cluster/nodes", "peerAddress endsAt"},
}

// isFromNode reports whether a, which is a 2xx, is a node's response to r.
func (resp *Response) isFromNode(r *Request) bool {
	if resp.HasNodeID() {
		return true
	}
	if resp.Stream != nil { // its reader checks the content
		kind, _, _ := strings.Cut(resp.Header.Get("Content-Type"), ";")
		return kind == "text/event-stream" || kind == "application/octet-stream"
	}
	var body map[string]jsontext.Value
	if json.Unmarshal(resp.Body, &body) != nil {
		return false
	}
	call, _, _ := strings.Cut(r.Method+" "+r.Path, "?")
	for _, s := range requiredMembers {
		if ok, _ := path.Match(s.call, call); ok {
			return !slices.ContainsFunc(strings.Fields(s.members), func(name string) bool { return body[name] == nil })
		}
	}
	return false
}
