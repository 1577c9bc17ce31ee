package httpapi

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/gorilla/mux"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// endpointHandler serves a call. It returns nil if it has written the response itself.
type endpointHandler func(c *call) *reply

// routeMethod is one HTTP method of a route.
type routeMethod struct {
	verb               string
	name               string   // label of the metrics, and operationId in OpenAPI
	query              []string // parameters that are allowed; any other is refused
	ignoresQuery       bool     // ignores the query: probes and scrapers add their own parameters
	role               fsm.Role // role that the caller needs, in the path's namespace if it has one; 0: none
	needsAllNamespaces bool     // the role must apply to all namespaces
	serve              endpointHandler
}

// route is one path with its methods. mux matches only the path, not the method,
// because the 405 and its Allow header are made here.
type route struct {
	path    string
	methods []routeMethod
}

// ServeHTTP exists only because mux needs a handler. Server dispatches with Match,
// which neither redirects nor copies the request.
func (*route) ServeHTTP(http.ResponseWriter, *http.Request) {}

// buildRoutes returns all routes, the most used first.
func (s *Server) buildRoutes() []*route {
	const ns = "/v1/namespaces/{ns}"
	post := func(name string, role fsm.Role, e endpointHandler) []routeMethod {
		return []routeMethod{{verb: http.MethodPost, name: name, role: role, serve: e}}
	}
	get := func(name string, e endpointHandler, query ...string) routeMethod {
		return routeMethod{verb: http.MethodGet, name: name, role: fsm.RoleRead, serve: e, query: query}
	}
	manage := func(verb, name string, e endpointHandler) []routeMethod {
		return []routeMethod{{verb: verb, name: name, role: fsm.RoleAdmin, needsAllNamespaces: true, serve: e}}
	}
	single := func(op string) []routeMethod {
		decode := operationDecoders[op]
		return post(op, roleRequiredFor(op), func(c *call) *reply { return c.serveSingleOperation(op, decode) })
	}

	return []*route{
		{ns + "/reserve", single("reserve")},
		{ns + "/commit", single("commit")},
		{ns + "/records/{key}", []routeMethod{get("record_get", (*call).serveRecord, "consistency", "minIndex")}},
		{ns + "/batch", []routeMethod{{verb: http.MethodPost, name: "batch", role: fsm.RoleWrite, query: []string{"joined"}, serve: (*call).serveBatch}}},
		{ns + "/fail", single("fail")},
		{ns + "/release", single("release")},
		{ns + "/extend", single("extend")},
		{ns + "/doubt", single("doubt")},
		{ns + "/abandon", single("abandon")},
		{ns + "/cancel", single("cancel")},
		{ns + "/resolve", single("resolve")},
		{ns + "/redact", single("redact")},
		{ns + "/hold", post("namespace_hold", fsm.RoleAdmin, func(c *call) *reply { return c.holdOrOpenNamespace(fsmpb.Op_OP_NAMESPACE_HOLD) })},
		{ns + "/open", post("namespace_open", fsm.RoleAdmin, func(c *call) *reply { return c.holdOrOpenNamespace(fsmpb.Op_OP_NAMESPACE_OPEN) })},
		{ns + "/forget", post("namespace_forget", fsm.RoleAdmin, (*call).serveForget)},
		{ns + "/settle", post("settle", fsm.RoleAdmin, (*call).serveImport)},
		{ns + "/records/{key}/events", []routeMethod{get("story", (*call).serveKeyHistory, "consistency", "minIndex")}},
		{ns + "/records", []routeMethod{get("record_list", (*call).serveRecordList,
			"status", "prefix", "limit", "cursor", "consistency", "minIndex")}},
		{"/v1/namespaces", []routeMethod{get("namespace_list", (*call).serveNamespaceList, "limit", "cursor", "consistency", "minIndex")}},
		{ns, []routeMethod{
			get("namespace_get", (*call).serveNamespace, "consistency", "minIndex"),
			{verb: http.MethodPut, name: "namespace_put", role: fsm.RoleAdmin, serve: (*call).putNamespace},
			{
				verb: http.MethodDelete, name: "namespace_delete", role: fsm.RoleAdmin, needsAllNamespaces: true,
				query: []string{"force"}, serve: (*call).deleteNamespace,
			},
		}},
		{"/v1/sweep", []routeMethod{{verb: http.MethodPost, name: "sweep", role: fsm.RoleAdmin, needsAllNamespaces: true, serve: (*call).serveSweep}}},
		{"/v1/audit", []routeMethod{{
			verb: http.MethodGet, name: "audit", role: fsm.RoleAdmin,
			query: []string{"order", "namespace", "key", "action", "cursor", "limit", "consistency", "minIndex"},
			serve: (*call).serveAudit,
		}}},
		{"/v1/uncertain", []routeMethod{get("uncertain", (*call).serveUncertainList,
			"namespace", "operation", "pattern", "holder", "without", "search", "olderThan",
			"limit", "cursor", "consistency", "minIndex")}},
		{"/v1/find", []routeMethod{get("find", (*call).serveFindKeyAcrossNamespaces, "key", "sent", "caller", "consistency", "minIndex")}},
		{"/v1/search", []routeMethod{get("search", (*call).serveRecordSearch,
			"text", "namespace", "status", "prefix", "limit", "cursor", "consistency", "minIndex")}},
		{"/v1/activity", []routeMethod{get("activity", (*call).serveRecentActivity)}},
		{EventsPath, []routeMethod{get("events", (*call).serveEvents, "namespace", "kind", "key")}},
		{"/v1/whoami", []routeMethod{get("whoami", (*call).serveWhoami)}},
		{"/v1/tokens", []routeMethod{
			{verb: http.MethodGet, name: "token_list", role: fsm.RoleAdmin, serve: (*call).serveAPITokenList},
			{verb: http.MethodPost, name: "token_add", role: fsm.RoleAdmin, serve: (*call).addAPIToken},
		}},
		{"/v1/tokens/{name}/rotate", post("token_rotate", fsm.RoleAdmin, (*call).rotateAPIToken)},
		{"/v1/tokens/{name}", []routeMethod{{verb: http.MethodDelete, name: "token_delete", role: fsm.RoleAdmin, serve: (*call).deleteAPIToken}}},
		{"/v1/stats", []routeMethod{get("stats", (*call).serveRecordStats)}},
		{"/v1/cluster", []routeMethod{get("cluster", (*call).serveClusterStatus)}},
		{BootstrapPath, []routeMethod{{verb: http.MethodPost, name: "bootstrap", serve: (*call).serveBootstrap}}}, // it checks the role itself
		{"/v1/cluster/upgrade", manage(http.MethodPost, "upgrade", (*call).finishOrHoldUpgrade)},
		{"/v1/cluster/encryption", manage(http.MethodPost, "encryption", (*call).activateEncryptionKey)},
		{"/v1/cluster/nodes", manage(http.MethodPost, "node_add", (*call).addNode)},
		{"/v1/cluster/nodes/{node}", manage(http.MethodDelete, "node_remove", (*call).removeNode)},
		{"/v1/cluster/nodes/{node}/drain", manage(http.MethodPost, "node_drain", (*call).drainNode)},
		{"/v1/cluster/leader", manage(http.MethodPost, "leader_move", (*call).moveLeader)},
		{"/v1/cluster/maintenance", []routeMethod{get("maintenance", (*call).serveCanStopNode, "node")}},
		{BackupPath, manage(http.MethodGet, "backup", (*call).serveBackup)},
		{"/healthz", []routeMethod{{verb: http.MethodGet, name: "healthz", ignoresQuery: true, serve: (*call).serveLiveness}}},
		{"/readyz", []routeMethod{{verb: http.MethodGet, name: "readyz", query: []string{"verbose"}, serve: (*call).serveReady}}},
		{"/metrics", []routeMethod{{verb: http.MethodGet, name: "metrics", ignoresQuery: true, serve: (*call).serveMetrics}}},
		{"/openapi.json", []routeMethod{{verb: http.MethodGet, name: "openapi", serve: (*call).serveOpenAPI}}},
		{"/", []routeMethod{{verb: http.MethodGet, name: "root", serve: (*call).serveRoot}}}, // serveRoot checks the role itself
		{"/console/{file}", []routeMethod{{verb: http.MethodGet, name: "console", serve: (*call).serveConsole}}},
	}
}

// newRouter matches the path as it was sent, without cleaning or decoding it first. So
// there is never a redirect (B62, B63).
func newRouter(routes []*route) *mux.Router {
	router := mux.NewRouter().SkipClean(true).UseEncodedPath()
	for _, rt := range routes {
		router.Path(rt.path).Handler(rt)
	}
	return router
}

// dispatch finds the endpoint of a call, makes the checks that all endpoints share, and
// runs it.
func (s *Server) dispatch(c *call) *reply {
	if c.r.Method == http.MethodOptions && c.r.URL.Path == "*" {
		c.operation = "options"
		return &reply{status: http.StatusNoContent, outcome: "options", allow: "GET, HEAD, POST, PUT, DELETE, OPTIONS"}
	}

	known, vars := s.routeCache.find(c.r.URL), map[string]string(nil)
	rt := known.route
	if rt == nil {
		var m mux.RouteMatch
		if !s.router.Match(c.r, &m) {
			return c.errorReply(&idem.Error{Code: idem.CodeRouteNotFound})
		}
		rt, vars = m.Handler.(*route), m.Vars
	}

	verb := c.r.Method
	if verb == http.MethodHead {
		verb = http.MethodGet
	}
	i := slices.IndexFunc(rt.methods, func(m routeMethod) bool { return m.verb == verb })
	if i < 0 {
		if verb == http.MethodOptions {
			c.operation = "options"
			return &reply{status: http.StatusNoContent, outcome: "options", allow: rt.allowHeaderValue()}
		}
		rep := c.errorReply(&idem.Error{Code: idem.CodeMethodNotAllowed})
		rep.allow = rt.allowHeaderValue()
		return rep
	}

	c.operation = rt.methods[i].name
	if err := c.checkClusterLineageHeader(); err != nil {
		return c.errorReply(err)
	}
	if known.route != nil {
		c.namespace = known.namespace
	} else if err := c.parsePathVariables(vars); err != nil {
		return c.errorReply(err)
	} else if c.key == "" && c.credentialName == "" && c.nodeID == "" &&
		(c.namespace == "" || s.metrics.namespaces.contains(c.namespace)) {
		s.routeCache.add(c.r.URL, matchedRoute{rt, c.namespace})
	}

	if err := c.authorizeEndpoint(&rt.methods[i]); err != nil {
		c.namespace, c.key = "", ""
		return c.errorReply(err)
	}

	if err := c.parseQueryParams(&rt.methods[i]); err != nil {
		return c.errorReply(err)
	}
	if err := c.parseTimeoutHeader(); err != nil {
		return c.errorReply(err)
	}
	if err := c.parseDeadlineHeader(); err != nil {
		return c.errorReply(err)
	}

	return rt.methods[i].serve(c)
}

func (rt *route) allowHeaderValue() string {
	var verbs []string
	for _, m := range rt.methods {
		verbs = append(verbs, m.verb)
		if m.verb == http.MethodGet {
			verbs = append(verbs, http.MethodHead)
		}
	}
	return strings.Join(append(verbs, http.MethodOptions), ", ")
}

// parsePathVariables unescapes each path variable exactly once and validates it. So a key
// has one spelling, and no spelling reaches another namespace.
func (c *call) parsePathVariables(vars map[string]string) *idem.Error {
	for name, raw := range vars {
		v, err := url.PathUnescape(raw)
		if err != nil {
			return &idem.Error{Code: idem.CodeInvalidRequest, Detail: "path: " + name + " is not percent-encoded UTF-8"}
		}
		var bad *idem.Error
		switch name {
		case "ns":
			bad = idem.CheckNamespace(v)
		case "key":
			bad = idem.CheckKey(v)
		case "name":
			bad = idem.CheckCredentialName(v)
		case "node":
			bad = idem.CheckNodeID(v)
		}
		if bad != nil {
			return bad
		}
		vars[name] = v
	}
	c.namespace, c.key, c.credentialName, c.nodeID = vars["ns"], vars["key"], vars["name"], vars["node"]
	return nil
}

// parseQueryParams reads the query strictly: an unknown or repeated parameter is refused, not
// ignored.
func (c *call) parseQueryParams(m *routeMethod) *idem.Error {
	if c.r.URL.RawQuery == "" || m.ignoresQuery {
		return nil
	}
	values, err := url.ParseQuery(c.r.URL.RawQuery)
	if err != nil {
		return &idem.Error{Code: idem.CodeInvalidRequest, Detail: "query: malformed"}
	}
	names := make([]string, 0, len(values))
	for name := range values {
		names = append(names, name)
	}
	slices.Sort(names)
	c.query = make(map[string]string, len(values))
	for _, name := range names {
		if !slices.Contains(m.query, name) {
			return &idem.Error{Code: idem.CodeInvalidRequest, Detail: "query: unknown parameter " + quoteAndTruncate(name)}
		}
		if len(values[name]) > 1 {
			return &idem.Error{Code: idem.CodeInvalidRequest, Detail: "query: " + name + " is given more than once"}
		}
		c.query[name] = values[name][0]
	}
	return nil
}

// routeCache remembers what the router returned for frequent paths: those without a
// key, of namespaces that exist. Routing takes about as long as decoding the whole
// call, and the result depends on nothing but the path.
type routeCache struct {
	known copyOnWriteMap[string, matchedRoute]
}

// matchedRoute is the route of a path, and its validated namespace.
type matchedRoute struct {
	route     *route // nil: not known
	namespace string
}

// find returns the cached route of u. A path that has a RawPath, so is not in its usual
// spelling, is never cached.
func (c *routeCache) find(u *url.URL) matchedRoute {
	if u.RawPath != "" {
		return matchedRoute{}
	}
	to, _ := c.known.get(u.Path)
	return to
}

func (c *routeCache) add(u *url.URL, to matchedRoute) {
	if u.RawPath == "" {
		c.known.put(strings.Clone(u.Path), to)
	}
}
