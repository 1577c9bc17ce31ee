package httpapi

import (
	"encoding/hex"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// guardedEdge returns an edge with credentials and the namespaces a and b. root is the
// token of an admin of all namespaces.
func guardedEdge(t testing.TB, options ...func(*Options)) (e *edge, root string) {
	t.Helper()
	e = newEdge(t, append(options, func(o *Options) {
		node := o.Node.(*fakeNode)
		o.Credentials = func() *fsm.Credentials {
			node.mu.Lock()
			defer node.mu.Unlock()
			return node.machine.Credentials()
		}
	})...)
	root = NewSecret(fsm.RoleAdmin)
	source := e.srv.access.credentials
	e.srv.access.credentials = nil
	e.do("POST", "/v1/tokens", `{"name":"admin","role":"admin","namespaces":["*"],"secretHash":"`+hexOf(root)+`"}`).ok(201)
	e.srv.access.credentials = source
	for _, ns := range []string{"a", "b"} {
		e.do("PUT", "/v1/namespaces/"+ns, `{}`, bearing(root)...).ok(201)
	}
	return e, root
}

func bearing(token string) []string { return []string{"Authorization", "Bearer " + token} }

// secretLength is the length of every token: 32 bytes are 43 characters.
const secretLength = len("onced_a_") + 43

// token creates a credential and returns its secret.
func (e *edge) token(root, name, role, namespaces string) string {
	e.t.Helper()
	g := e.do("POST", "/v1/tokens", `{"name":"`+name+`","role":"`+role+`","namespaces":["`+strings.ReplaceAll(namespaces, ",", `","`)+`"]}`, bearing(root)...).ok(201)
	if secret := g.str("secret"); len(secret) == secretLength {
		return secret
	}
	e.t.Fatalf("the new credential has no secret of %d characters: %s", secretLength, g.raw)
	return ""
}

// weakest is the least access that each route accepts: a role in the path's namespace,
// in any namespace, or in all ("*"). It is the table of docs/security/access.md.
var weakest = map[string]string{
	"record_get": "read", "record_list": "read", "namespace_get": "read",
	"reserve": "write", "commit": "write", "fail": "write", "release": "write", "extend": "write",
	"doubt": "write", "abandon": "write", "cancel": "write", "batch": "write",
	"resolve": "operator", "namespace_put": "admin", "namespace_hold": "admin", "namespace_open": "admin", "settle": "admin", "redact": "admin",
	"namespace_list": "read somewhere", "stats": "read somewhere", "cluster": "read somewhere", "root": "read somewhere",
	"audit": "admin somewhere", "token_list": "admin somewhere", "token_add": "admin somewhere",
	"token_rotate": "admin somewhere", "token_delete": "admin somewhere",
	"node_add": "admin *", "node_remove": "admin *", "node_drain": "admin *", "leader_move": "admin *", "maintenance": "read somewhere",
	"namespace_delete": "admin *", "sweep": "admin *", "backup": "admin *", "upgrade": "admin *", "encryption": "admin *", "bootstrap": "admin *",
	"uncertain": "read somewhere", "find": "read somewhere", "search": "read somewhere", "activity": "read somewhere",
	"events": "read somewhere", "whoami": "read somewhere", "story": "read",
	"healthz": "", "openapi": "", "console": "", "readyz": "", "metrics": "",
}

// Every route refuses a caller with less than the required access, and accepts one with
// exactly that.
func TestEveryRouteAsksForItsRole(t *testing.T) {
	t.Parallel()
	e, root := guardedEdge(t)
	e.srv.EndStreams() // otherwise the event stream never ends

	roles := []string{"read", "write", "operator", "admin"}
	tokens := map[string]string{}
	for _, role := range roles {
		tokens[role+" a"] = e.token(root, role+"-a", role, "a")
		tokens[role+" b"] = e.token(root, role+"-b", role, "b")
		tokens[role+" *"] = e.token(root, role+"-all", role, "*")
	}

	for _, rt := range e.srv.routes {
		for _, m := range rt.methods {
			path := strings.NewReplacer("{ns}", "a", "{key}", "order-0001", "{name}", "nobody", "{node}", "n9", "{file}", "main.js").Replace(rt.path)
			call := func(token string) int {
				body, headers := "", []string{}
				if m.verb == http.MethodPost || m.verb == http.MethodPut {
					body = `{"nothing":1}`
				}
				if token != "" {
					headers = bearing(token)
				}
				return e.do(m.verb, path, body, headers...).status
			}

			least, known := weakest[m.name]
			if !known {
				t.Errorf("the route %s is missing from minRoleByRoute", m.name)
				continue
			}
			if least == "" {
				if got := call(""); got >= 400 {
					t.Errorf("%s without an API token: status = %d, want success", m.name, got)
				}
				continue
			}

			for _, token := range []string{"", "onced_a_unknown", root + "x", root[:len(root)-1]} {
				if got := call(token); got != 401 {
					t.Errorf("%s with the invalid API token %q: status = %d, want 401", m.name, token, got)
				}
			}

			role, where, _ := strings.Cut(least, " ")
			enough := false
			for _, has := range roles {
				enough = enough || has == role
				for _, in := range []string{"a", "b", "*"} {
					may := enough && (in == "*" || where == "somewhere" || where == "" && in == "a")
					if m.name == "namespace_delete" && may {
						continue // it would be deleted
					}
					if got := call(tokens[has+" "+in]); (got != 401 && got != 403) != may {
						t.Errorf("%s with the role %s in namespace %s: status = %d, want access allowed = %t", m.name, has, in, got, may)
					}
				}
			}
		}
	}
}

// A token for namespace a reveals nothing about b: neither whether it exists nor what
// is in it.
func TestForbiddenIsTheSameForWhatIsThereAndWhatIsNot(t *testing.T) {
	t.Parallel()
	e, root := guardedEdge(t, func(o *Options) { o.NewID = func() string { return "the-same-id-0001" } })
	token := e.token(root, "gateway", "operator", "a")
	e.do("POST", "/v1/namespaces/b/reserve", `{"key":"order-0001"}`, bearing(root)...).ok(201)
	for _, verb := range []string{"GET", "POST"} {
		var first *got
		for _, path := range []string{"b/records/order-0001", "b/records/order-0002", "nosuch/records/order-0001"} {
			body := ""
			if verb == "POST" {
				path, body = strings.Split(path, "/")[0]+"/resolve", `{"key":"`+path[len(path)-10:]+`"}`
			}
			g := e.do(verb, "/v1/namespaces/"+path, body, bearing(token)...).problem(403, idem.CodeForbidden)
			g.header.Del("Date")
			if first == nil {
				first = g
			}
			if g.raw != first.raw || len(g.header) != len(first.header) {
				t.Errorf("%s %s: the refusal reveals whether the record exists: got\n%s%v\nwant\n%s%v", verb, path, g.raw, g.header, first.raw, first.header)
			}
		}
	}
}

// A batch allows nothing that the caller may not do in a single call.
func TestBatchChecksTheRoleOfEachOperation(t *testing.T) {
	t.Parallel()
	e, root := guardedEdge(t)
	token := e.token(root, "gateway", "write", "a")
	holder := e.do("POST", "/v1/namespaces/a/reserve", `{"key":"order-0001"}`, bearing(token)...).ok(201).str("token")
	e.do("POST", "/v1/namespaces/a/doubt", `{"key":"order-0001","token":"`+holder+`"}`, bearing(token)...).ok(200)
	resolve := `{"op":"resolve","key":"order-0001","token":"` + holder + `","verdict":"committed","reason":"so","actor":"ann"}`
	g := e.do("POST", "/v1/namespaces/a/batch", `{"operations":[`+resolve+`,{"op":"reserve","key":"order-0002"}]}`, bearing(token)...).ok(200)
	results := g.at("results").([]any)
	if first := results[0].(map[string]any); first["status"] != 403.0 || !strings.Contains(first["body"].(map[string]any)["detail"].(string), "operations[0]: the API token") {
		t.Errorf("resolve in a batch with the role write = %v, want 403 that names the item", first)
	}
	if second := results[1].(map[string]any); second["status"] != 201.0 {
		t.Errorf("reserve after a forbidden item of its batch = %v, want 201", second)
	}
	if g := e.do("GET", "/v1/namespaces/a/records/order-0001", "", bearing(root)...); g.str("status") != "uncertain" {
		t.Errorf("record after a forbidden resolve = %s, want it still uncertain", g.raw)
	}
}

// Whoever has the token of a record can settle it. So it is shown only to those who may
// resolve the record, and only when they need it.
func TestWhoSeesTheSecretsOfARecord(t *testing.T) {
	t.Parallel()
	e, root := guardedEdge(t)
	holder := e.do("POST", "/v1/namespaces/a/reserve", `{"key":"order-0001","holder":"host 1"}`, bearing(root)...).ok(201).str("token")
	for _, state := range []string{"pending", "uncertain"} {
		if state == "uncertain" {
			e.do("POST", "/v1/namespaces/a/doubt", `{"key":"order-0001","token":"`+holder+`"}`, bearing(root)...).ok(200)
		}
		for role, sees := range map[string]bool{"read": false, "write": false, "operator": state == "uncertain", "admin": true} {
			token := e.token(root, role+"-"+state, role, "a")
			g := e.do("GET", "/v1/namespaces/a/records/order-0001", "", bearing(token)...).ok(200)
			if (g.str("token") == holder) != sees || (g.str("attemptId") != "") != sees {
				t.Errorf("%s record read with the role %s = %s, want token and attemptId shown = %t", state, role, g.raw, sees)
			}
			if role != "read" && state == "pending" {
				busy := e.do("POST", "/v1/namespaces/a/reserve", `{"key":"order-0001"}`, bearing(token)...).problem(409, idem.CodeInFlight)
				if (busy.at("record", "holder") != nil) != (role != "write") {
					t.Errorf("in-flight problem for the role %s = %s, want the holder shown only to operators and admins", role, busy.raw)
				}
			}
		}
	}
}

// Lists contain what the caller may see, and nothing else.
func TestListsKeepToTheCallersNamespaces(t *testing.T) {
	t.Parallel()
	e, root := guardedEdge(t)
	e.do("PUT", "/v1/namespaces/c", `{}`, bearing(root)...).ok(201)
	admin := e.token(root, "of-a-and-c", "admin", "a,c")
	e.token(root, "of-b", "read", "b")
	e.token(root, "of-c", "read", "c")

	names := func(g *got, list string) (names string) {
		for _, x := range g.ok(200).at(list).([]any) {
			m := x.(map[string]any)
			if name, ok := m["name"].(string); ok {
				names += name + " "
			} else {
				names += m["namespace"].(string) + " "
			}
		}
		return names
	}

	if got := names(e.do("GET", "/v1/namespaces", "", bearing(admin)...), "namespaces"); got != "a c " {
		t.Errorf("namespaces listed for an admin of a and c = %q, want a and c", got)
	}
	page := e.do("GET", "/v1/namespaces?limit=1", "", bearing(admin)...)
	if got := names(page, "namespaces"); got != "a " || page.str("nextCursor") != "a" {
		t.Errorf("first page of namespaces = %s, want only a, with the cursor a", page.raw)
	}
	if got := names(e.do("GET", "/v1/namespaces?cursor=a", "", bearing(admin)...), "namespaces"); got != "c " {
		t.Errorf("second page of namespaces = %q, want only c", got)
	}

	if got := names(e.do("GET", "/v1/tokens", "", bearing(admin)...), "tokens"); got != "of-a-and-c of-c " {
		t.Errorf("credentials listed for an admin of a and c = %q, want of-a-and-c and of-c", got)
	}
	if got := names(e.do("GET", "/v1/audit?limit=1", "", bearing(admin)...), "entries"); got != "a " {
		t.Errorf("namespaces on the first audit page = %q, want only a", got)
	}
	if got := names(e.do("GET", "/v1/audit", "", bearing(admin)...), "entries"); got != "a c " {
		t.Errorf("namespaces in the audit trail for an admin of a and c = %q, want a and c", got)
	}

	stats := e.do("GET", "/v1/stats", "", bearing(admin)...).ok(200).at("namespaces").(map[string]any)
	if len(stats) != 2 || stats["a"] == nil || stats["c"] == nil {
		t.Errorf("stats for an admin of a and c = %v, want only a and c", stats)
	}

	// Credentials that it may not manage are reported as not found, and it cannot
	// create namespaces.
	e.do("DELETE", "/v1/tokens/of-b", "", bearing(admin)...).problem(404, idem.CodeCredentialNotFound)
	e.do("POST", "/v1/tokens", `{"name":"more","role":"read","namespaces":["*"]}`, bearing(admin)...).problem(403, idem.CodeForbidden)
	e.do("PUT", "/v1/namespaces/a", `{"ttl":"2h"}`, bearing(admin)...).ok(200)
	early := e.token(root, "early", "admin", "a")
	e.do("DELETE", "/v1/namespaces/a?force=true", "", bearing(root)...).ok(204)
	e.do("PUT", "/v1/namespaces/a", `{}`, bearing(early)...).problem(410, idem.CodeNamespaceRetired)
}

// A new token is valid at once. The previous one is valid until its overlap ends.
// Neither is valid once the credential is deleted.
func TestTokenRotation(t *testing.T) {
	t.Parallel()
	e, root := guardedEdge(t)
	one := e.token(root, "gateway", "read", "a")
	status := func(token string) int { return e.do("GET", "/v1/namespaces/a", "", bearing(token)...).status }

	g := e.do("POST", "/v1/tokens/gateway/rotate", `{"overlap":"1h"}`, bearing(root)...).ok(200)
	two := g.str("secret")
	if status(one) != 200 || status(two) != 200 || g.at("secrets") != 2.0 || g.str("olderEndsAt") == "" {
		t.Errorf("in the overlap, the old token gets %d and the new %d, want 200, 2 secrets and olderEndsAt: %s", status(one), status(two), g.raw)
	}
	e.do("POST", "/v1/tokens/gateway/rotate", "", bearing(root)...).problem(409, idem.CodeCredentialConflict).says("overlap")

	e.node.advance(time.Hour)
	if status(one) != 401 || status(two) != 200 {
		t.Errorf("after the overlap, the old token gets %d and the new %d, want 401 and 200", status(one), status(two))
	}

	three := NewSecret(fsm.RoleRead) // generated by the caller, who can therefore repeat the call
	for range 2 {
		g := e.do("POST", "/v1/tokens/gateway/rotate", `{"overlap":"0s","secretHash":"`+hexOf(three)+`"}`, bearing(root)...).ok(200)
		if g.str("secret") != "" || status(two) != 401 || status(three) != 200 {
			t.Errorf("without overlap, the old token gets %d and the new %d, want 401, 200 and no secret in %s", status(two), status(three), g.raw)
		}
	}

	e.do("DELETE", "/v1/tokens/gateway", "", bearing(root)...).ok(204)
	if status(three) != 401 {
		t.Error("the API token of a deleted credential does not get 401")
	}
	e.do("DELETE", "/v1/tokens/gateway", "", bearing(root)...).problem(404, idem.CodeCredentialNotFound)
	e.do("DELETE", "/v1/tokens/admin", "", bearing(root)...).problem(409, idem.CodeCredentialConflict)

	if logs := e.logs.String(); strings.Contains(logs, one) || strings.Contains(logs, two) || strings.Contains(logs, root) {
		t.Error("a token is in the log")
	}
}

func TestTokenBadInput(t *testing.T) {
	t.Parallel()
	e, root := guardedEdge(t)
	for field, body := range map[string]string{
		"name":       `{"role":"read","namespaces":["a"]}`,
		"role":       `{"name":"x","role":"root","namespaces":["a"]}`,
		"namespaces": `{"name":"x","role":"read"}`,
		"secretHash": `{"name":"x","role":"read","namespaces":["a"],"secretHash":"1234"}`,
		"surprise":   `{"name":"x","role":"read","namespaces":["a"],"surprise":1}`,
	} {
		e.do("POST", "/v1/tokens", body, bearing(root)...).problem(400, idem.CodeInvalidRequest).says(field)
	}
	e.do("POST", "/v1/tokens", `{"name":"x","role":"read","namespaces":["a","nosuch"]}`, bearing(root)...).problem(404, idem.CodeNamespaceNotFound).says("nosuch")
	e.do("POST", "/v1/tokens", `{"name":"admin","role":"read","namespaces":["a"]}`, bearing(root)...).problem(409, idem.CodeCredentialConflict).says("admin")
	e.do("POST", "/v1/tokens/admin/rotate", `{"overlap":"1000h"}`, bearing(root)...).problem(400, idem.CodeInvalidRequest).says("overlap")
	e.do("POST", "/v1/tokens/No/rotate", "", bearing(root)...).problem(400, idem.CodeInvalidRequest).says("name")
	for _, line := range []string{"Basic " + root, root, "Bearer", "Bearer  " + root} {
		e.do("GET", "/v1/stats", "", "Authorization", line).problem(401, idem.CodeUnauthorized)
	}
	g := e.do("GET", "/v1/stats", "", "Authorization", "Bearer "+root, "Authorization", "Bearer "+root).problem(401, idem.CodeUnauthorized)
	if g.header.Get("WWW-Authenticate") != "Bearer" {
		t.Errorf("headers of a 401 = %v, want WWW-Authenticate: Bearer", g.header)
	}
}

// Without a token the certificate identifies the caller: a node is an admin, and a
// client is the credential with its name.
func TestCertificatesCount(t *testing.T) {
	t.Parallel()
	e, root := guardedEdge(t, func(o *Options) { o.Peer = func(r *http.Request) string { return r.Header.Get("Test-Peer") } })
	e.token(root, "gateway", "read", "a")
	for peer, want := range map[string][2]int{
		"node/n1": {200, 200}, "client/gateway": {200, 403}, "client/nobody": {401, 401}, "client/": {401, 401},
		"node/": {401, 401}, "other/gateway": {401, 401}, "": {401, 401},
	} {
		for i, ns := range []string{"a", "b"} {
			if got := e.do("GET", "/v1/namespaces/"+ns, "", "Test-Peer", peer).status; got != want[i] {
				t.Errorf("the certificate %q reads namespace %s: status = %d, want %d", peer, ns, got, want[i])
			}
		}
	}
	e.do("GET", "/v1/namespaces/a", "", "Test-Peer", "node/n1", "Authorization", "Bearer wrong").problem(401, idem.CodeUnauthorized)
	e.do("PUT", "/v1/namespaces/c", "{}", "Test-Peer", "node/n1").ok(201)
	if audit := e.do("GET", "/v1/audit", "", bearing(root)...).ok(200); !strings.Contains(audit.raw, `"credential":"node/n1"`) {
		t.Errorf("audit trail = %s, want an entry with the credential node/n1", audit.raw)
	}
}

// Everybody may see whether a node is healthy. Its metrics are for callers that may
// read all namespaces, and for those on the same host.
func TestWhoMayMonitorTheNode(t *testing.T) {
	t.Parallel()
	e, root := guardedEdge(t)
	some, all := e.token(root, "some", "read", "a"), e.token(root, "all", "read", "*")
	for _, path := range []string{"/metrics", "/readyz?verbose"} {
		e.do("GET", path, "").ok(200)
		proxied := func(headers ...string) *got {
			return e.do("GET", path, "", append(headers, "X-Forwarded-For", "203.0.113.7")...)
		}
		proxied().problem(401, idem.CodeUnauthorized)
		proxied(bearing(some)...).problem(403, idem.CodeForbidden)
		proxied(bearing(all)...).ok(200)
	}
	e.do("GET", "/readyz", "", "X-Forwarded-For", "203.0.113.7").ok(200)
	metrics := e.do("GET", "/metrics", "").raw
	if !strings.Contains(metrics, `onced_access_refused_total{reason="missing"} 2`) || !strings.Contains(metrics, `onced_access_refused_total{reason="forbidden"} 2`) {
		t.Errorf("the metrics do not count 2 refusals as missing and 2 as forbidden: %s", metrics)
	}
	if strings.Contains(metrics, some) || strings.Contains(metrics, all) || strings.Contains(metrics, root) {
		t.Error("a token is in the metrics")
	}
	if n := strings.Count(e.logs.String(), "requests failed authentication"); n != 1 {
		t.Errorf("the log has %d lines about failed authentication, want 1", n)
	}
}

func hexOf(token string) string { return hex.EncodeToString(fsm.HashSecret(token)) }

// If somebody else has changed a credential in the meantime, a change to it is refused:
// it may apply to other namespaces by now.
func TestTokenChangedMeanwhile(t *testing.T) {
	t.Parallel()
	e, root := guardedEdge(t)
	e.token(root, "gateway", "read", "a")
	for _, call := range [][2]string{{"POST", "/v1/tokens/gateway/rotate"}, {"DELETE", "/v1/tokens/gateway"}} {
		held, before := make(chan struct{}), 0
		e.node.set(func() { e.node.hold, before = held, len(e.node.waits) })
		answers := make(chan *got)
		go func() { answers <- e.do(call[0], call[1], "", bearing(root)...) }()
		for arrived := false; !arrived; runtime.Gosched() {
			e.node.set(func() { arrived = len(e.node.waits) > before })
		}
		e.node.set(func() { e.node.hold = nil })
		e.do("POST", "/v1/tokens/gateway/rotate", `{"overlap":"0s"}`, bearing(root)...).ok(200)
		close(held)
		nodetest.Receive(t, answers).problem(412, idem.CodeStaleVersion)
	}
}

// BenchmarkIdentify measures what credentials add to a call when there are 10,000 of
// them.
func BenchmarkIdentify(b *testing.B) {
	m := fsm.New(fsm.NewMemory())
	token := ""
	for i := range uint64(10) {
		var cmds []*fsm.Command
		for n := range 1000 {
			token = NewSecret(fsm.RoleWrite)
			cmds = append(cmds, &fsm.Command{Op: fsmpb.Op_OP_TOKEN_PUT, Grant: &fsmpb.Credential{
				Name: "c" + itoa(i*1000+uint64(n)), Role: fsm.RoleWrite, Namespaces: []string{"default"},
				Secrets: []*fsmpb.Secret{{Sha256: fsm.HashSecret(token)}},
			}})
		}
		m.Apply(i+1, &fsm.Entry{Commands: cmds})
	}
	s := New(Options{Node: newFakeNode(), Credentials: m.Credentials})
	r := httptest.NewRequest("POST", "/", nil)
	r.Header.Set("Authorization", "Bearer "+token)
	b.ReportAllocs()
	for b.Loop() {
		c := call{srv: s, r: r, namespace: "default"}
		if err := c.requireRole(fsm.RoleWrite, "default"); err != nil {
			b.Fatal(err)
		}
	}
}

// After a start a node's state may lack credentials that are in the log. It must not send 401 to
// their holders, because nobody retries after that.
func TestNobodyIsRefusedBeforeCredentialsAreKnown(t *testing.T) {
	t.Parallel()
	e, root := guardedEdge(t)
	known, unknown := bearing(e.token(root, "gateway", "write", "a")), bearing(NewSecret(fsm.RoleWrite))
	reserve := func(key string, header []string) *got {
		return e.do("POST", "/v1/namespaces/a/reserve", `{"key":"`+key+`"}`, header...)
	}
	reserve("order-0001", unknown).ok(401)
	node := e.srv.node.(*fakeNode)
	node.set(func() { node.checks = []idem.Check{{Name: "caughtUp"}} })
	reserve("order-0002", unknown).ok(503)
	reserve("order-0003", nil).ok(503)
	reserve("order-0004", known).ok(201)
	node.set(func() { node.checks = []idem.Check{{Name: "caughtUp", OK: true}} })
	reserve("order-0005", unknown).ok(401)
}
