package httpapi

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/gorilla/mux"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/openapitest"
)

// Every route is described, every description has a route, and every example is valid.
func TestOpenAPIMatchesRoutes(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	resp := ts.request("GET", "/openapi.json", "").wantStatus(200)
	doc, err := openapitest.Read([]byte(resp.raw))
	if err != nil {
		t.Fatal(err)
	}
	if version := resp.stringAt("openapi"); version != "3.1.0" {
		t.Errorf("OpenAPI version = %q, want 3.1.0", version)
	}
	if err := doc.CheckExamples(); err != nil {
		t.Fatal(err)
	}

	var described, routed []string
	for route, op := range doc.Operations {
		described = append(described, route.Method+" "+route.Path+" "+op.ID)
	}
	err = ts.srv.router.Walk(func(r *mux.Route, _ *mux.Router, _ []*mux.Route) error {
		path, err := r.GetPathTemplate()
		if err != nil {
			return err
		}
		for _, m := range r.GetHandler().(*route).methods {
			routed = append(routed, m.verb+" "+path+" "+m.name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	slices.Sort(described)
	slices.Sort(routed)
	if !slices.Equal(described, routed) {
		t.Errorf("openapi.yaml and the router differ; described:\n%s\nrouted:\n%s",
			strings.Join(described, "\n"), strings.Join(routed, "\n"))
	}

	// The same for query parameters.
	for _, rt := range ts.srv.routes {
		for _, m := range rt.methods {
			var names []string
			for _, p := range doc.Operations[openapitest.Route{Method: m.verb, Path: rt.path}].Parameters {
				if p.In == "query" {
					names = append(names, p.Name)
				}
			}
			want := slices.Clone(m.query)
			slices.Sort(names)
			slices.Sort(want)
			if !slices.Equal(names, want) {
				t.Errorf("%s: openapi.yaml describes the query parameters %v, want those of the route: %v",
					m.name, names, want)
			}
		}
	}
}

// The codes in the document are those in the table of statuses, and the decoders accept
// every request member that the document names.
func TestOpenAPIMatchesErrorCodesAndRequestMembers(t *testing.T) {
	t.Parallel()
	doc, err := openapitest.Read(openAPISource)
	if err != nil {
		t.Fatal(err)
	}

	var described, known []string
	for _, v := range doc.Schemas["Problem"].Properties["code"].Enum.Values {
		described = append(described, v.(string))
	}
	for code := range nodeErrorCodes {
		known = append(known, string(code))
	}
	slices.Sort(described)
	slices.Sort(known)
	if !slices.Equal(described, known) {
		t.Errorf("error codes in openapi.yaml = %v\nwant those that a node sends: %v", described, known)
	}

	ts := startTestServer(t)
	for _, op := range sortedKeys(operationDecoders) {
		schema := doc.Schemas[strings.ToUpper(op[:1])+op[1:]]
		for name := range schema.Properties {
			if name == "op" {
				continue
			}
			resp := ts.postOp(op, `{"`+name+`":null}`)
			if strings.Contains(resp.stringAt("detail"), "not a member") {
				t.Errorf("%s: described member %s is refused: %s", op, name, resp.raw)
			}
		}
		ts.postOp(op, `{"op":"`+op+`"}`).wantProblem(400, "invalid_request").wantDetail("op")
		ts.postOp(op, `{"surprise":1}`).wantProblem(400, "invalid_request").wantDetail("surprise")
	}
}

// The examples of requests get the documented responses.
func TestOpenAPIRequestExamplesAreAccepted(t *testing.T) {
	t.Parallel()
	doc, err := openapitest.Read(openAPISource)
	if err != nil {
		t.Fatal(err)
	}
	ts := startTestServer(t)
	for route, op := range doc.Operations {
		if op.Body == nil {
			continue
		}
		body := string(op.Body.Content["application/json"].Example)
		resp := ts.request(route.Method,
			strings.NewReplacer("{ns}", "orders-example", "{name}", "gateway-example", "{node}", "n1").Replace(route.Path), body)
		if resp.status == 400 {
			t.Errorf("%s %s: the example is refused: %s", route.Method, route.Path, resp.raw)
		}
	}
}

// Every operation, under each kind of failure, gives only responses that openapi.yaml describes for
// it.
func TestOpenAPIDescribesTheErrorsOfEveryRoute(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.putNamespace("gone", `{}`)
	ts.node.otherNodes = []idem.NodeStatus{{ID: "n2", Role: "follower", Voter: true}}
	ts.request("DELETE", "/v1/namespaces/gone", "").wantStatus(204)
	ts.srv.EndStreams() // otherwise the event stream never ends

	doc, err := openapitest.Read(openAPISource)
	if err != nil {
		t.Fatal(err)
	}
	tooLarge := `{"key":"` + strings.Repeat("x", MaxBodyBytes) + `"}`
	for _, rt := range ts.srv.routes {
		for _, m := range rt.methods {
			described := doc.Operations[openapitest.Route{Method: m.verb, Path: rt.path}]
			body := ""
			if described.Body != nil {
				body = string(described.Body.Content["application/json"].Example)
			}

			call := func(want int, namespace, body string, headers ...string) {
				t.Helper()
				if described.Responses[strconv.Itoa(want)] == nil {
					return
				}

				node := strings.Replace(namespace, "default", "n1", 1)
				path := strings.NewReplacer("{ns}", namespace, "{key}", "order-20261130-0001", "{name}", namespace, "{node}", node).Replace(rt.path)
				body = strings.ReplaceAll(body, `"n1"`, `"`+node+`"`)
				if m.name == "maintenance" {
					path += "?node=" + node
				}
				if m.name == "find" {
					path += "?key=order-20261130-0001"
				}
				if m.name == "search" {
					path += "?text=order&namespace=" + namespace
				}
				if m.name == "uncertain" || m.name == "events" {
					path += "?namespace=" + namespace
				}
				body = strings.ReplaceAll(body, "payments", namespace) // the namespaces that a credential applies to

				if resp := ts.request(m.verb, path, body, headers...); resp.status != want {
					t.Errorf("%s of %s: status %d, want %d: %s", m.name, namespace, resp.status, want, resp.raw)
				}
			}

			call(400, "default", body, "Onced-Timeout", "soon")
			call(421, "default", body, "Onced-Lineage", "0ther")
			call(404, "nowhere", body)
			call(410, "gone", body)
			call(413, "default", tooLarge)
			call(415, "default", body, "Content-Type", "-", "Content-Type", "text/plain")

			for _, trouble := range []struct {
				status int
				set    func(on bool)
			}{
				{500, func(on bool) { ts.node.panics = on }},
				{503, func(on bool) {
					ts.node.err, ts.node.checks[0].OK = nil, !on
					if on {
						ts.node.err = &idem.Error{Code: idem.CodeUnavailable}
					}
					// Otherwise a batch gets 200, with a status for each item.
					ts.srv.responseBudget.forceAcquire("default",
						map[bool]int{true: maxUnsentResponseBytes, false: -maxUnsentResponseBytes}[on])
				}},
			} {
				ts.node.withLock(func() { trouble.set(true) })
				call(trouble.status, "default", body)
				ts.node.withLock(func() { trouble.set(false) })
			}
		}
	}
}
