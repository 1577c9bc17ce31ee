// Package httpapi serves the HTTP API of a node: it routes calls, decodes them
// strictly, proposes their commands to the node, and maps every result to HTTP with one
// table (status.go). It uses fsm's types and the small Node interface, and does not
// depend on raft.
package httpapi

import (
	"context"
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
)

// DefaultRequestTimeout is how long a call may take to be decided, not counting its
// wait.
const DefaultRequestTimeout = 5 * time.Second

// The limits of every call (docs/SIZING.md, Sizes and limits).
const (
	MaxBodyBytes       = 1 << 20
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

// Node is what the HTTP server needs of a node of the cluster. It is declared here so
// that this package does not depend on how the nodes agree.
type Node interface {
	// ID returns the node's id.
	ID() string
	// Generation returns a number that rises with each restore or recovery; 0: none.
	Generation() uint64
	// Leader returns the id of the leader that this node knows of, or "".
	Leader() string
	// MembersTag returns a text that changes with the HTTP addresses of the nodes, or "".
	MembersTag() string
	// Propose has the commands decided together, in order, before the deadline of ctx.
	// If cmds is a single reserve of a key that another attempt holds, the call waits
	// for that attempt for up to wait. An error is an *idem.Error: CodeUnavailable,
	// whose Applied says whether the commands may have been applied, or CodeOverloaded.
	Propose(ctx context.Context, cmds []*fsm.Command, wait time.Duration) (*fsm.Decision, error)
	// Read runs f on the state machine under its read lock, once the state is as fresh
	// as o asks. now is the time for derived statuses. f must not keep the machine, but
	// may keep records and namespaces. Errors are the same as those of Propose.
	Read(ctx context.Context, o fsm.ReadOptions, f func(m *fsm.Machine, now fsm.Moment)) (index uint64, at fsm.Time, err error)
	// View returns a frozen view of the current state, for reads that take longer. The
	// caller must release it.
	View() *fsm.View
	// Ready returns all readiness checks, in a fixed order. The node is ready if all
	// are OK.
	Ready() []idem.Check
	// Status returns the state of the cluster as this node sees it, before the deadline
	// of ctx.
	Status(ctx context.Context) idem.ClusterStatus
	// MoveLeader makes the leader hand over to the node with the id to, or to the best
	// candidate if to is "". Errors are *idem.Error.
	MoveLeader(ctx context.Context, to string) error
	// Sizes returns how many bytes the log and the state take on disk.
	Sizes() (logBytes, stateBytes int64)
}

// Server is the http.Handler of one node's API. It is safe for concurrent use.
// NewHTTPServer wraps it with the limits that a public port needs.
type Server struct {
	node     Node
	lineage  func() string
	crowded  func() bool
	log      *slog.Logger
	timeout  time.Duration
	newID    func() string
	version  string
	events   *events.Log
	readers  readers // of events
	now      func() time.Time
	metrics  *metrics
	access   *access
	cipher   *cipher
	router   *mux.Router
	memo     routeCache
	routes   []*route
	openAPI  func() ([]byte, error)
	bodyTime time.Duration // for a body to arrive
	nullHash string        // digest of an absent request
	listing  chan struct{} // holds one: only one listing runs at a time
	backup   chan struct{} // holds one: only one backup is sent at a time

	backupTime time.Duration // for a caller to read a backup

	listers   namespaceTurns // who waits for listing
	bodies    *budget        // bytes of large request bodies
	unwritten *budget        // bytes of large answers that their readers have not taken yet
	partTime  time.Duration  // for a caller to read a part of a large answer

	outcomeBodies, outcomeResponses *budget // as bodies and unwritten, for outcomes and renewals
}

// New returns the handler of the API. It starts no goroutines and registers its
// metrics.
func New(o Options) *Server {
	s := &Server{
		node: o.Node, lineage: o.Lineage, crowded: o.Crowded, log: o.Logger, timeout: o.RequestTimeout,
		newID: o.NewID, version: o.Version, now: o.Now,
		openAPI: sync.OnceValues(openAPIDocument), bodyTime: bodyTimeout,
		listing: make(chan struct{}, 1), partTime: partTimeout,
		bodies: newBudget(maxBodies), unwritten: newBudget(maxUnwritten),
		outcomeBodies: newBudget(maxOutcomeBodies), outcomeResponses: newBudget(maxOutcomeResponses),
		backup: make(chan struct{}, 1), backupTime: backupStall,
		readers: readers{each: map[string]int{}, end: make(chan struct{}), turn: make(chan struct{}, 1)},
	}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	s.cipher = &cipher{keys: o.Keyring, log: s.log}
	if s.lineage == nil {
		s.lineage = func() string { return idem.DevLineage }
	}
	if s.timeout <= 0 {
		s.timeout = DefaultRequestTimeout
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
	s.access = newAccess(o, reg)
	s.metrics.namespaces.learn(fsm.DefaultNamespace)
	s.nullHash = digestOfNothing()
	s.routes = s.table()
	s.router = newRouter(s.routes)
	return s
}

// randomID returns 128 random bits, which reveal nothing about the host.
func randomID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails (crypto/rand)
	return hex.EncodeToString(b[:])
}

// ServeHTTP answers one request.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{srv: s, w: w, r: r, started: s.now(), operation: "unrouted"}
	c.correlation = correlationOf(r, s.newID)
	defer c.finish()
	c.limitBody()
	if rep := s.dispatch(c); rep != nil {
		c.send(rep)
	}
}

// maxHeaderBytes gives a limit of 16 KiB for the request line and headers: net/http
// reads 4 KiB more than it is told before it answers 431.
const maxHeaderBytes = 16<<10 - 4096

// NewHTTPServer returns a server for h with the limits that a public port needs: 5 s to
// send the headers, 16 KiB of them (431 beyond), and 60 s idle. The limit of 10 s for a
// body is set by the handler for each call, because a call that waits outlives any
// fixed read timeout. The write timeout leaves room for the longest wait.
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
		ConnContext:                  withCaller,
		ReadHeaderTimeout:            5 * time.Second,
		WriteTimeout:                 bodyTimeout + timeout + MaxWait + 15*time.Second,
		IdleTimeout:                  60 * time.Second,
		MaxHeaderBytes:               maxHeaderBytes,
		DisableGeneralOptionsHandler: true,
	}
}
