package httpapi

import (
	"encoding/hex"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/events"
)

// startServerWithAuth returns a server with credentials and the namespaces a and b. root is the
// token of an admin of all namespaces.
func startServerWithAuth(t testing.TB, options ...func(*Options)) (ts *testServer, root string) {
	t.Helper()
	ts = startTestServer(t, append(options, func(o *Options) {
		node := o.Node.(*fakeNode)
		o.Credentials = func() *fsm.Credentials {
			node.mu.Lock()
			defer node.mu.Unlock()
			return node.machine.Credentials()
		}
	})...)
	root = NewSecret(fsm.RoleAdmin)
	source := ts.srv.access.credentials
	ts.srv.access.credentials = nil
	ts.request("POST", "/v1/tokens",
		`{"name":"admin","role":"admin","namespaces":["*"],"secretHash":"`+secretHashHex(root)+`"}`).wantStatus(201)
	ts.srv.access.credentials = source
	for _, ns := range []string{"a", "b"} {
		ts.request("PUT", "/v1/namespaces/"+ns, `{}`, bearerHeader(root)...).wantStatus(201)
	}
	return ts, root
}

func TestOpenNodeRequiresATokenOnceItHasAnAdmin(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t, func(o *Options) {
		node := o.Node.(*fakeNode)
		o.OpenWithoutAdmin = true
		o.Credentials = func() *fsm.Credentials {
			node.mu.Lock()
			defer node.mu.Unlock()
			return node.machine.Credentials()
		}
	})
	ts.createAPIToken("any", "shop", "admin", "default")
	ts.request("GET", "/v1/namespaces/default", "").wantStatus(200)
	root := ts.createAPIToken("any", "admin", "admin", "*")
	ts.request("GET", "/v1/namespaces/default", "").wantStatus(401)
	ts.request("GET", "/v1/namespaces/default", "", bearerHeader(root)...).wantStatus(200)
}

func bearerHeader(token string) []string { return []string{"Authorization", "Bearer " + token} }

// secretLength is the length of every token: 32 bytes are 43 characters.
const secretLength = len("onced_a_") + 43

// createAPIToken creates a credential and returns its secret.
func (ts *testServer) createAPIToken(root, name, role, namespaces string) string {
	ts.t.Helper()
	resp := ts.request("POST", "/v1/tokens",
		`{"name":"`+name+`","role":"`+role+`","namespaces":["`+strings.ReplaceAll(namespaces, ",", `","`)+`"]}`, bearerHeader(root)...).wantStatus(201)
	if secret := resp.stringAt("secret"); len(secret) == secretLength {
		return secret
	}
	ts.t.Fatalf("the new credential has no secret of %d characters: %s", secretLength, resp.raw)
	return ""
}

// minRoleByRoute is the least access that each route accepts: a role in the path's namespace,
// in any namespace, or in all ("*"). It is the table of docs/security/access.md.
var minRoleByRoute = map[string]string{
	"record_get": "read", "record_list": "read", "namespace_get": "read",
	"reserve": "write", "commit": "write", "fail": "write", "release": "write", "extend": "write",
	"doubt": "write", "abandon": "write", "cancel": "write", "batch": "write",
	"resolve": "operator", "namespace_put": "admin", "namespace_hold": "admin", "namespace_open": "admin", "settle": "admin", "redact": "admin",
	"namespace_forget": "admin",
	"namespace_list":   "read somewhere", "stats": "read somewhere", "cluster": "read somewhere", "root": "read somewhere",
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
func TestEveryRouteRequiresItsRole(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t)
	ts.srv.EndStreams() // otherwise the event stream never ends

	roles := []string{"read", "write", "operator", "admin"}
	tokens := map[string]string{}
	for _, role := range roles {
		tokens[role+" a"] = ts.createAPIToken(root, role+"-a", role, "a")
		tokens[role+" b"] = ts.createAPIToken(root, role+"-b", role, "b")
		tokens[role+" *"] = ts.createAPIToken(root, role+"-all", role, "*")
	}

	for _, rt := range ts.srv.routes {
		for _, m := range rt.methods {
			path := strings.NewReplacer("{ns}", "a", "{key}", "order-0001", "{name}", "nobody", "{node}", "n9", "{file}", "main.js").Replace(rt.path)
			call := func(token string) int {
				body, headers := "", []string{}
				if m.verb == http.MethodPost || m.verb == http.MethodPut {
					body = `{"nothing":1}`
				}
				if token != "" {
					headers = bearerHeader(token)
				}
				return ts.request(m.verb, path, body, headers...).status
			}

			least, known := minRoleByRoute[m.name]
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
						t.Errorf("%s with the role %s in namespace %s: status = %d, want access allowed = %t",
							m.name, has, in, got, may)
					}
				}
			}
		}
	}
}

// A token for namespace a reveals nothing about b: neither whether it exists nor what
// is in it.
func TestForbiddenDoesNotRevealWhetherARecordExists(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t, func(o *Options) { o.NewID = func() string { return "the-same-id-0001" } })
	token := ts.createAPIToken(root, "gateway", "operator", "a")
	ts.request("POST", "/v1/namespaces/b/reserve", `{"key":"order-0001"}`, bearerHeader(root)...).wantStatus(201)
	for _, verb := range []string{"GET", "POST"} {
		var first *testResponse
		for _, path := range []string{"b/records/order-0001", "b/records/order-0002", "nosuch/records/order-0001"} {
			body := ""
			if verb == "POST" {
				path, body = strings.Split(path, "/")[0]+"/resolve", `{"key":"`+path[len(path)-10:]+`"}`
			}
			resp := ts.request(verb, "/v1/namespaces/"+path, body, bearerHeader(token)...).
				wantProblem(403, idem.CodeForbidden)
			resp.header.Del("Date")
			if first == nil {
				first = resp
			}
			if resp.raw != first.raw || len(resp.header) != len(first.header) {
				t.Errorf("%s %s: the refusal reveals whether the record exists: got\n%s%v\nwant\n%s%v",
					verb, path, resp.raw, resp.header, first.raw, first.header)
			}
		}
	}
}

// A batch allows nothing that the caller may not do in a single call.
func TestBatchChecksTheRoleOfEachOperation(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t)
	token := ts.createAPIToken(root, "gateway", "write", "a")
	holder := ts.request("POST", "/v1/namespaces/a/reserve", `{"key":"order-0001"}`, bearerHeader(token)...).
		wantStatus(201).stringAt("token")
	ts.request("POST", "/v1/namespaces/a/doubt", `{"key":"order-0001","token":"`+holder+`"}`, bearerHeader(token)...).
		wantStatus(200)
	resolve := `{"op":"resolve","key":"order-0001","token":"` + holder + `","verdict":"committed","reason":"so","actor":"ann"}`
	resp := ts.request("POST", "/v1/namespaces/a/batch",
		`{"operations":[`+resolve+`,{"op":"reserve","key":"order-0002"}]}`, bearerHeader(token)...).wantStatus(200)
	results := resp.valueAt("results").([]any)
	if first := results[0].(map[string]any); first["status"] != 403.0 ||
		!strings.Contains(first["body"].(map[string]any)["detail"].(string), "operations[0]: the API token") {
		t.Errorf("resolve in a batch with the role write = %v, want 403 that names the item", first)
	}
	if second := results[1].(map[string]any); second["status"] != 201.0 {
		t.Errorf("reserve after a forbidden item of its batch = %v, want 201", second)
	}
	if resp := ts.request("GET", "/v1/namespaces/a/records/order-0001", "", bearerHeader(root)...); resp.stringAt("status") != "uncertain" {
		t.Errorf("record after a forbidden resolve = %s, want it still uncertain", resp.raw)
	}
}

// Whoever has the token of a record can settle it. So it is shown only to those who may
// resolve the record, and only when they need it.
func TestFencingTokenAndHolderAreShownByRole(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t)
	holder := ts.request("POST", "/v1/namespaces/a/reserve", `{"key":"order-0001","holder":"host 1"}`,
		bearerHeader(root)...).wantStatus(201).stringAt("token")
	for _, state := range []string{"pending", "uncertain"} {
		if state == "uncertain" {
			ts.request("POST", "/v1/namespaces/a/doubt", `{"key":"order-0001","token":"`+holder+`"}`,
				bearerHeader(root)...).wantStatus(200)
		}
		for role, sees := range map[string]bool{"read": false, "write": false, "operator": state == "uncertain", "admin": true} {
			token := ts.createAPIToken(root, role+"-"+state, role, "a")
			resp := ts.request("GET", "/v1/namespaces/a/records/order-0001", "", bearerHeader(token)...).wantStatus(200)
			if (resp.stringAt("token") == holder) != sees || (resp.stringAt("attemptId") != "") != sees {
				t.Errorf("%s record read with the role %s = %s, want token and attemptId shown = %t",
					state, role, resp.raw, sees)
			}
			if role != "read" && state == "pending" {
				busy := ts.request("POST", "/v1/namespaces/a/reserve", `{"key":"order-0001"}`, bearerHeader(token)...).
					wantProblem(409, idem.CodeInFlight)
				if (busy.valueAt("record", "holder") != nil) != (role != "write") {
					t.Errorf("in-flight problem for the role %s = %s, want the holder shown only to operators and admins",
						role, busy.raw)
				}
			}
		}
	}
}

// Lists contain what the caller may see, and nothing else.
func TestListsShowOnlyTheCallersNamespaces(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t)
	ts.request("PUT", "/v1/namespaces/c", `{}`, bearerHeader(root)...).wantStatus(201)
	admin := ts.createAPIToken(root, "of-a-and-c", "admin", "a,c")
	ts.createAPIToken(root, "of-b", "read", "b")
	ts.createAPIToken(root, "of-c", "read", "c")

	names := func(resp *testResponse, list string) (names string) {
		for _, x := range resp.wantStatus(200).valueAt(list).([]any) {
			m := x.(map[string]any)
			if name, ok := m["name"].(string); ok {
				names += name + " "
			} else {
				names += m["namespace"].(string) + " "
			}
		}
		return names
	}

	if got := names(ts.request("GET", "/v1/namespaces", "", bearerHeader(admin)...), "namespaces"); got != "a c " {
		t.Errorf("namespaces listed for an admin of a and c = %q, want a and c", got)
	}
	page := ts.request("GET", "/v1/namespaces?limit=1", "", bearerHeader(admin)...)
	if got := names(page, "namespaces"); got != "a " || page.stringAt("nextCursor") != "a" {
		t.Errorf("first page of namespaces = %s, want only a, with the cursor a", page.raw)
	}
	if got := names(ts.request("GET", "/v1/namespaces?cursor=a", "", bearerHeader(admin)...), "namespaces"); got != "c " {
		t.Errorf("second page of namespaces = %q, want only c", got)
	}

	if got := names(ts.request("GET", "/v1/tokens", "", bearerHeader(admin)...), "tokens"); got != "of-a-and-c of-c " {
		t.Errorf("credentials listed for an admin of a and c = %q, want of-a-and-c and of-c", got)
	}
	if got := names(ts.request("GET", "/v1/audit?limit=1", "", bearerHeader(admin)...), "entries"); got != "a " {
		t.Errorf("namespaces on the first audit page = %q, want only a", got)
	}
	if got := names(ts.request("GET", "/v1/audit", "", bearerHeader(admin)...), "entries"); got != "a c " {
		t.Errorf("namespaces in the audit trail for an admin of a and c = %q, want a and c", got)
	}

	stats := ts.request("GET", "/v1/stats", "", bearerHeader(admin)...).
		wantStatus(200).valueAt("namespaces").(map[string]any)
	if len(stats) != 2 || stats["a"] == nil || stats["c"] == nil {
		t.Errorf("stats for an admin of a and c = %v, want only a and c", stats)
	}

	// Credentials that it may not manage are reported as not found, and it cannot
	// create namespaces.
	ts.request("DELETE", "/v1/tokens/of-b", "", bearerHeader(admin)...).wantProblem(404, idem.CodeCredentialNotFound)
	ts.request("POST", "/v1/tokens", `{"name":"more","role":"read","namespaces":["*"]}`, bearerHeader(admin)...).
		wantProblem(403, idem.CodeForbidden)
	ts.request("PUT", "/v1/namespaces/a", `{"ttl":"2h"}`, bearerHeader(admin)...).wantStatus(200)
	early := ts.createAPIToken(root, "early", "admin", "a")
	ts.request("DELETE", "/v1/namespaces/a?force=true", "", bearerHeader(root)...).wantStatus(204)
	ts.request("PUT", "/v1/namespaces/a", `{}`, bearerHeader(early)...).wantProblem(410, idem.CodeNamespaceRetired)
}

// Without a token the certificate identifies the caller: a node is an admin, and a
// client is the credential with its name.
func TestCertificateIdentifiesACallerWithoutAPIToken(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t, func(o *Options) { o.Peer = func(r *http.Request) string { return r.Header.Get("Test-Peer") } })
	ts.createAPIToken(root, "gateway", "read", "a")
	for peer, want := range map[string][2]int{
		"node/n1": {200, 200}, "client/gateway": {200, 403}, "client/nobody": {401, 401}, "client/": {401, 401},
		"node/": {401, 401}, "other/gateway": {401, 401}, "": {401, 401},
	} {
		for i, ns := range []string{"a", "b"} {
			if got := ts.request("GET", "/v1/namespaces/"+ns, "", "Test-Peer", peer).status; got != want[i] {
				t.Errorf("the certificate %q reads namespace %s: status = %d, want %d", peer, ns, got, want[i])
			}
		}
	}
	ts.request("GET", "/v1/namespaces/a", "", "Test-Peer", "node/n1", "Authorization", "Bearer wrong").
		wantProblem(401, idem.CodeUnauthorized)
	ts.request("PUT", "/v1/namespaces/c", "{}", "Test-Peer", "node/n1").wantStatus(201)
	if audit := ts.request("GET", "/v1/audit", "", bearerHeader(root)...).wantStatus(200); !strings.Contains(audit.raw, `"credential":"node/n1"`) {
		t.Errorf("audit trail = %s, want an entry with the credential node/n1", audit.raw)
	}
}

// Everybody may see whether a node is healthy. Its metrics are for callers that may
// read all namespaces, and for those on the same host.
func TestRemoteMetricsNeedReadAccessToAllNamespaces(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t)
	some, all := ts.createAPIToken(root, "some", "read", "a"), ts.createAPIToken(root, "all", "read", "*")
	for _, path := range []string{"/metrics", "/readyz?verbose"} {
		ts.request("GET", path, "").wantStatus(200)
		proxied := func(headers ...string) *testResponse {
			return ts.request("GET", path, "", append(headers, "X-Forwarded-For", "203.0.113.7")...)
		}
		proxied().wantProblem(401, idem.CodeUnauthorized)
		proxied(bearerHeader(some)...).wantProblem(403, idem.CodeForbidden)
		proxied(bearerHeader(all)...).wantStatus(200)
	}
	ts.request("GET", "/readyz", "", "X-Forwarded-For", "203.0.113.7").wantStatus(200)
	metrics := ts.request("GET", "/metrics", "").raw
	if !strings.Contains(metrics, `onced_access_refused_total{reason="missing"} 2`) ||
		!strings.Contains(metrics, `onced_access_refused_total{reason="forbidden"} 2`) {
		t.Errorf("the metrics do not count 2 refusals as missing and 2 as forbidden: %s", metrics)
	}
	if strings.Contains(metrics, some) || strings.Contains(metrics, all) || strings.Contains(metrics, root) {
		t.Error("a token is in the metrics")
	}
	if n := strings.Count(ts.logs.String(), "requests failed authentication"); n != 1 {
		t.Errorf("the log has %d lines about failed authentication, want 1", n)
	}
}

func secretHashHex(token string) string { return hex.EncodeToString(fsm.HashSecret(token)) }

// BenchmarkAuthorizeAPIToken measures what credentials add to a call when there are 10,000 of
// them.
func BenchmarkAuthorizeAPIToken(b *testing.B) {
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
func TestUnknownAPITokenGets503UntilTheNodeCatchesUp(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t)
	known, unknown := bearerHeader(ts.createAPIToken(root, "gateway", "write", "a")),
		bearerHeader(NewSecret(fsm.RoleWrite))
	reserve := func(key string, header []string) *testResponse {
		return ts.request("POST", "/v1/namespaces/a/reserve", `{"key":"`+key+`"}`, header...)
	}
	reserve("order-0001", unknown).wantStatus(401)
	node := ts.srv.node.(*fakeNode)
	node.withLock(func() { node.checks = []idem.Check{{Name: "caughtUp"}} })
	reserve("order-0002", unknown).wantStatus(503).wantDetail("check the API token")
	reserve("order-0003", nil).wantStatus(401) // a browser must get the sign-in form
	reserve("order-0004", known).wantStatus(201)
	node.withLock(func() { node.checks = []idem.Check{{Name: "caughtUp", OK: true}} })
	reserve("order-0005", unknown).wantStatus(401)
}

// A caller that may see one namespace learns nothing of the others, from any of the
// monitoring calls.
func TestMonitoringShowsOnlyTheCallersNamespaces(t *testing.T) {
	t.Parallel()
	log := events.New()
	ts, root := startServerWithAuth(t, func(o *Options) { o.Events = log })
	ts.node.onApplied = log.Applied
	mine := bearerHeader(ts.createAPIToken(root, "support", "read", "a"))
	for _, ns := range []string{"a", "b"} {
		ts.request("POST", "/v1/namespaces/"+ns+"/reserve",
			`{"key":"order-0001","operation":"of-`+ns+`","holder":"gw-`+ns+`","lease":"1s"}`, bearerHeader(root)...).
			wantStatus(201)
	}
	ts.node.advanceClock(time.Minute)
	ts.request("POST", "/v1/namespaces/b/reserve", `{"key":"order-0002"}`, bearerHeader(root)...).wantStatus(201)

	for _, path := range []string{"/v1/uncertain", "/v1/find?key=order-0001", "/v1/search?text=order", "/v1/activity"} {
		resp := ts.request("GET", path, "", mine...).wantStatus(200)
		if strings.Contains(resp.raw, `"b"`) || strings.Contains(resp.raw, "of-b") ||
			!strings.Contains(resp.raw, `"a"`) {
			t.Errorf("GET %s by a reader of a = %s, want namespace a and nothing of b", path, resp.raw)
		}
		if strings.Contains(resp.raw, "gw-a") || strings.Contains(resp.raw, `"token"`) {
			t.Errorf("GET %s reveals the holder or the fencing token to the role read: %s", path, resp.raw)
		}
	}

	for _, path := range []string{"/v1/uncertain?namespace=b", "/v1/events?namespace=b"} {
		ts.request("GET", path, "", mine...).wantProblem(403, idem.CodeForbidden)
	}
	who := decodeResponseAs[idem.Identity](t, ts.request("GET", "/v1/whoami", "", mine...).wantStatus(200))
	if who.Name != "support" || who.Role != "read" || !who.Credentials || len(who.Namespaces) != 1 {
		t.Errorf("whoami = %+v, want the credential support with the role read in one namespace", who)
	}
	// Otherwise holders could be guessed.
	ts.request("GET", "/v1/uncertain?holder=gw-a", "", mine...).wantProblem(403, idem.CodeForbidden)

	next := ts.openEventStream("/v1/events", append(mine, "Last-Event-ID", "0-0")...)
	for range 2 { // one event for the claim and one for the uncertain key
		if ev := next(); ev.Namespace != "a" {
			t.Errorf("a reader of namespace a got an event of another namespace: %+v", ev)
		}
	}
}
