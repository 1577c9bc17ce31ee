// Package httpapi serves the HTTP API of a node: it routes calls, decodes them strictly, proposes
// their commands to the node, and maps every result to HTTP with one table
// (response_status_codes.go). It uses fsm's types and the small Node interface, and does not depend
// on raft. DESIGN.md is a map of the package.
package httpapi

import (
	"crypto/rand"
	"encoding/hex"
	"log"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/gorilla/mux"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
	"github.com/onced/onced/internal/events"
	"github.com/onced/onced/internal/timeouts"
)

// DefaultRequestTimeout is how long a call may take to be decided, not counting its
// wait.
const DefaultRequestTimeout = 5 * time.Second

// The limits of every call (docs/reference/limits.md, Calls and connections).
const (
	MaxBodyBytes       = fsm.MaxResponseBytes * 3 / 2 // the largest response, and the call around it
	MaxBatchOperations = idem.MaxListItems
	MaxWait            = 60 * time.Second
	bodyTimeout        = 10 * time.Second
)

// Options configure a Server. Only Node is required.
type Options struct {
	Node           Node
	Logger         *slog.Logger         // nil: discard
	Registry       *prometheus.Registry // nil: one of its own
	RequestTimeout time.Duration        // 0: DefaultRequestTimeout
	// NewID generates attemptIds and correlation ids. They must be unique and have 16
	// to 128 printable ASCII characters. nil: 128 random bits in hexadecimal.
	NewID func() string
	// Credentials returns the credentials that may call. nil: there are none, and every
	// caller may do everything.
	Credentials func() *fsm.Credentials
	// OpenWithoutAdmin lets every caller do everything for as long as Credentials has no admin.
	OpenWithoutAdmin bool
	// Peer returns the name in the verified certificate of a caller ("node/n1",
	// "client/gateway-eu"), or "" if there is none. nil: no caller has one.
	Peer func(*http.Request) string
	// Lineage returns the lineage of the cluster, or "" while the node does not know it.
	// nil: the node is in memory, and has idem.DevLineage.
	Lineage func() string
	// Crowded is called for each response, and reports whether the node has no processor time to spare.
	// The response then says so, and callers that do not batch spread over all nodes. nil: it never is.
	Crowded func() bool
	Keyring *encryption.Keyring // the node's encryption keys; nil: none
	Events  *events.Log         // the events that this node records; nil: none
	Version string
	Now     func() time.Time // measures the duration of calls; nil: time.Now
}

// Server is the http.Handler of one node's API. It is safe for concurrent use. NewHTTPServer wraps
// it with the limits that a public port needs.
//
// A request runs from start to end on the goroutine that calls ServeHTTP, with its state in a call.
// The path of a reserve or a commit is:
//
//  1. dispatch finds the route, and checks the lineage, the path, the caller's role, the query
//     and the deadline, in that order. No namespace or key is read before the role is checked.
//  2. serveSingleOperation reads the body, and an operationDecoder turns it into a command.
//     That is where a response is redacted and encrypted. serveBatch does the same for a list.
//  3. proposeAndRetryOutdated hands the command to Node.ProposeForCaller, and waits for the decision.
//     Steps 1 and 2 used this node's state, which may lag behind. If the leader finds it
//     outdated, the node catches up, authenticates and redacts again, and proposes once more.
//  4. replyForResult turns the decision into a reply, and sendReply encodes and writes it.
//  5. recoverPanicAndLogRequest counts and logs the call, also after a panic.
//
// A read calls readStateMachine, or runListingOnStateView if it takes long, in place of steps 2 and 3. A
// reserve or a cancel ends when its caller disconnects, so that nobody gets a claim who cannot use
// it. An outcome does not: once it has arrived, it is proposed.
//
// Only a backup starts a further goroutine, for as long as it runs. The Server has no lock of its
// own. Each thing that calls share has one: the memory budgets, the listing queue, the event
// streams, the metrics and the route cache. The state machine's lock belongs to the Node.
type Server struct {
	node               Node
	lineage            func() string
	crowded            func() bool
	log                *slog.Logger
	timeout            time.Duration
	newID              func() string
	version            string
	events             *events.Log
	eventStreams       eventStreamLimiter // limits the event streams
	now                func() time.Time
	metrics            *metrics
	access             *accessControl
	decrypter          *responseDecrypter
	router             *mux.Router
	routeCache         routeCache
	routes             []*route
	openAPI            func() ([]byte, error)
	bodyTimeout        time.Duration // for a body to arrive
	emptyRequestDigest string        // digest of an absent request
	listingSlot        chan struct{} // capacity 1: only one listing runs at a time
	backupSlot         chan struct{} // capacity 1: only one backup is sent at a time

	backupStallTimeout time.Duration // for a caller to read a backup

	listingQueue   fairNamespaceQueue // the calls that wait for listingSlot
	bodyBudget     *memoryBudget      // bytes of large request bodies
	responseBudget *memoryBudget      // bytes of large responses that their readers have not taken yet
	partTimeout    time.Duration      // for a caller to read a part of a large response

	outcomeBodyBudget, outcomeResponseBudget *memoryBudget // as bodyBudget and responseBudget, for outcomes and renewals
}

// New returns the handler of the API. It starts no goroutines and registers its
// metrics.
func New(o Options) *Server {
	s := &Server{
		node: o.Node, lineage: o.Lineage, crowded: o.Crowded, log: o.Logger, timeout: o.RequestTimeout,
		newID: o.NewID, version: o.Version, now: o.Now,
		openAPI: sync.OnceValues(openAPIDocument), bodyTimeout: bodyTimeout,
		listingSlot: make(chan struct{}, 1), partTimeout: partTimeout,
		bodyBudget: newMemoryBudget(maxLargeBodyBytes), responseBudget: newMemoryBudget(maxUnsentResponseBytes),
		outcomeBodyBudget: newMemoryBudget(maxOutcomeBodyBytes), outcomeResponseBudget: newMemoryBudget(maxOutcomeResponseBytes),
		backupSlot: make(chan struct{}, 1), backupStallTimeout: backupStallTimeout,
		eventStreams: eventStreamLimiter{
			byCredential: map[string]int{}, shutdown: make(chan struct{}), workSlot: make(chan struct{}, 1),
		},
	}

	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	s.decrypter = &responseDecrypter{keys: o.Keyring, log: s.log}
	if s.lineage == nil {
		s.lineage = func() string { return idem.DevLineage }
	}
	if s.timeout <= 0 {
		s.timeout = timeouts.Of(DefaultRequestTimeout)
	}
	if s.newID == nil {
		s.newID = randomID
	}
	if s.now == nil {
		s.now = time.Now
	}
	if s.events = o.Events; s.events == nil {
		s.events = events.New()
	}

	reg := o.Registry
	if reg == nil {
		reg = prometheus.NewRegistry()
	}
	s.metrics = newMetrics(reg, s.version)
	s.access = newAccessControl(o, reg)
	s.metrics.namespaces.add(fsm.DefaultNamespace)

	s.emptyRequestDigest = emptyRequestDigest()
	s.routes = s.buildRoutes()
	s.router = newRouter(s.routes)
	return s
}

// randomID returns 128 random bits, which reveal nothing about the host.
func randomID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails (crypto/rand)
	return hex.EncodeToString(b[:])
}

// ServeHTTP serves one request.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{srv: s, w: w, r: r, started: s.now(), operation: "unrouted"}
	c.correlationID = correlationIDOf(r, s.newID)
	defer c.recoverPanicAndLogRequest()
	c.setBodyReadDeadline()
	if rep := s.dispatch(c); rep != nil {
		c.sendReply(rep)
	}
}

// maxHeaderBytes gives a limit of 16 KiB for the request line and headers: net/http reads 4 KiB
// more than this limit before it responds with 431.
const maxHeaderBytes = 16<<10 - 4096

// NewHTTPServer returns a server for h with the limits that a public port needs: 5 s to send the
// headers, 16 KiB of them (431 beyond), and 60 s idle. The limit of 10 s for a body is set by the
// handler for each call, because a call that waits outlives any fixed read timeout. The write
// timeout allows for the longest wait.
func NewHTTPServer(h http.Handler) *http.Server {
	timeout := DefaultRequestTimeout
	var errorLog *log.Logger
	if s, ok := h.(*Server); ok {
		timeout = s.timeout
		errorLog = slog.NewLogLogger(s.log.Handler(), slog.LevelWarn) // one log format for everything
	}
	return &http.Server{
		ErrorLog:                     errorLog,
		Handler:                      h,
		ConnContext:                  withCallerConn,
		ReadHeaderTimeout:            5 * time.Second,
		WriteTimeout:                 bodyTimeout + timeout + MaxWait + 15*time.Second,
		IdleTimeout:                  60 * time.Second,
		MaxHeaderBytes:               maxHeaderBytes,
		DisableGeneralOptionsHandler: true,
	}
}
