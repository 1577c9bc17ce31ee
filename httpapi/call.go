package httpapi

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
	"net/http"
	"runtime/debug"
	"sync"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
)

// call is one request in progress, with what the answer, the log and the metrics need
// of it.
type call struct {
	srv *Server
	w   http.ResponseWriter
	r   *http.Request

	query          map[string]string // query parameters, each known and given only once
	operation      string            // name of the route and method, a label of the metrics
	namespace      string            // from the path, validated
	key            string            // validated
	credentialName string            // from the path, validated
	nodeID         string            // from the path, validated
	correlation    string
	by             *fsm.Credential // the caller's credential; nil until it is checked
	timeout        time.Duration   // for the decision, without the wait
	notAfter       fsm.Time        // log time after which the caller no longer waits; 0: not given
	redact         *bool           // whether the namespace redacts responses, once looked up
	encryptionKey  encryption.ID   // the current one, looked up with redact; 0: encryption is off
	keyedDigests   bool            // looked up with it
	responses      []sentResponse  // those that were put into commands
	joined         string          // the parameter of a batch; "": its items come from one caller
	passesReaders  bool            // a batch of outcomes that was admitted although slow readers hold the buffer

	lines   lines
	slab    []fsm.Command // preallocated commands of a batch that are still unused
	started time.Time
	parked  time.Duration // how much of that time it waited for another attempt
	status  int
	outcome string // outcome or error code, a label of the metrics
	sent    bool
}

// context returns the context of a decision. It ends when the caller disconnects,
// unless keep is set. Settlements set keep: once one has arrived, the outcome should be
// recorded whether or not its sender is still connected (B48).
func (c *call) context(wait time.Duration, keep bool) *deadline {
	ctx, at := c.r.Context(), time.Now().Add(c.timeout+wait)
	var d *deadline
	if keep {
		d = newDeadline(context.WithoutCancel(ctx), at)
	} else {
		d = newDeadline(ctx, at)
		d.caller = callerOf(ctx)
	}
	d.basis = c.basis()
	return d
}

// newCommand returns an empty command.
func (c *call) newCommand() *fsm.Command {
	if len(c.slab) == 0 {
		return new(fsm.Command)
	}
	cmd := &c.slab[0]
	c.slab = c.slab[1:]
	return cmd
}

// read runs f on the state machine, as fresh as o asks for, within the call's deadline.
func (c *call) read(o fsm.ReadOptions, f func(m *fsm.Machine, now fsm.Moment)) (uint64, fsm.Time, *idem.Error) {
	ctx := c.context(0, false)
	defer ctx.end()
	index, at, err := c.srv.node.Read(ctx, o, f)
	if err != nil {
		return 0, 0, c.asError(err)
	}
	if o.Strong { // the state may be much newer now than the one that admitted the caller
		return index, at, c.identifyAgain()
	}
	return index, at, nil
}

// decideOne proposes one command of the control plane. It returns the result, or the
// answer to the caller if there is none.
func (c *call) decideOne(cmd *fsm.Command) (*single, *reply) {
	ctx := c.context(0, false)
	defer ctx.end()
	d, fault := c.proposeOne(ctx, cmd, 0)
	if fault != nil {
		return nil, c.refuse(c.asError(fault))
	}
	if len(d.Results) != 1 {
		return nil, c.refuse(c.fault("node gave %d results to 1 command", len(d.Results)))
	}
	res := &d.Results[0]
	if res.Code != "" {
		// This refusal does not prove that the namespace exists.
		if res.Code == idem.CodeNamespaceNotFound || res.Code == idem.CodeNamespaceRetired {
			c.srv.metrics.forget(c.namespace)
		}
		return nil, c.refused(&item{cmd: cmd, correlation: c.correlation}, d, res)
	}
	ok, known := outcomes[res.Outcome]
	if !known {
		return nil, c.refuse(c.fault("outcome %v without a table row", res.Outcome))
	}
	return &single{res, d.Index, d.Time, *ok}, nil
}

// single is the result of one command that is not about a key.
type single struct {
	result  *fsm.Result
	index   uint64
	at      fsm.Time
	outcome success
}

func (s *single) reply() *reply {
	return &reply{status: s.outcome.status, outcome: s.outcome.name, index: s.index, at: s.at}
}

// namespaceError returns the namespace, or an error if it does not exist or is retired.
func namespaceError(m state, name string) (*fsm.Namespace, *idem.Error) {
	ns, ok := m.Namespace(name)
	switch {
	case !ok:
		return nil, missingNamespace(idem.CodeNamespaceNotFound, name)
	case ns.Retired:
		return nil, missingNamespace(idem.CodeNamespaceRetired, name)
	}
	return ns, nil
}

// missingNamespace returns the error for a namespace that does not exist or is retired. It
// names the namespace, which a program often takes from its settings.
func missingNamespace(code idem.Code, name string) *idem.Error {
	detail := "namespace: " + name + " does not exist: create it first with PUT /v1/namespaces/" + name
	if code == idem.CodeNamespaceRetired {
		detail = "namespace: " + name + " was deleted, and its name cannot be used again"
	}
	return &idem.Error{Code: code, Detail: detail}
}

// correlationOf returns the caller's X-Correlation-ID, or a new id if it has sent none
// or a malformed one: that is no reason to refuse a call.
func correlationOf(r *http.Request, newID func() string) string {
	if lines := r.Header["X-Correlation-Id"]; len(lines) == 1 && idem.CheckCorrelationID(lines[0]) == nil {
		return lines[0]
	}
	return newID()
}

// finish runs at the end of every call. It turns a panic into a 500 that reveals no
// internals, counts the answer and logs the request.
func (c *call) finish() {
	if cause := recover(); cause != nil {
		if cause == http.ErrAbortHandler {
			panic(cause)
		}
		c.srv.log.Error("panic while serving", "correlation_id", c.correlation, "operation", c.operation,
			"panic", cause, "stack", string(debug.Stack()))
		if c.sent {
			panic(http.ErrAbortHandler) // the answer is incomplete: close the connection
		}
		c.send(c.refuse(&idem.Error{Code: idem.CodeInternal}))
	}
	c.account(c.operation, c.status, c.outcome, c.key, c.correlation)
}

// account counts, times and logs an answer.
func (c *call) account(operation string, status int, outcome, key, correlation string) {
	took := c.srv.now().Sub(c.started)
	c.srv.metrics.count(operation, outcome, c.namespace)
	c.srv.metrics.observe(operation, max(0, took-c.parked))
	if !c.srv.log.Enabled(context.Background(), slog.LevelDebug) {
		return
	}
	c.srv.log.Debug("request", "operation", operation, "status", status, "outcome", outcome,
		"namespace", c.namespace, "key_hash", keyHash(key), "took", took, "correlation_id", correlation)
}

// keyHash stands for a key in logs, because keys may identify customers' orders.
func keyHash(key string) string {
	if key == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:8])
}

// deadline is context.WithDeadline for calls that mostly end before anything waits for
// them. It creates the timer, and registers with the parent, only when Done or Err is
// first called. Until then it costs nothing.
type deadline struct {
	parent context.Context
	at     time.Time
	caller *caller // ends the context when it disconnects; nil: it does not, or that cannot be checked
	basis  fsm.Basis

	mu     sync.Mutex
	real   context.Context // nil until it is needed
	cancel context.CancelFunc
	ended  bool
}

func newDeadline(parent context.Context, at time.Time) *deadline {
	if earlier, ok := parent.Deadline(); ok && earlier.Before(at) {
		at = earlier
	}
	return &deadline{parent: parent, at: at}
}

// start returns the real context behind d, and creates it if necessary.
func (d *deadline) start() context.Context {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.real == nil {
		d.real, d.cancel = context.WithDeadline(d.parent, d.at)
		if d.ended {
			d.cancel()
		}
	}
	return d.real
}

// end cancels d, like the CancelFunc of context.WithDeadline.
func (d *deadline) end() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ended = true
	if d.cancel != nil {
		d.cancel()
	}
}

func (d *deadline) Deadline() (time.Time, bool) { return d.at, true }

func (d *deadline) Done() <-chan struct{} { return d.start().Done() }

// Err also checks the caller's connection, because cluster calls it right before it
// appends a call to the log.
func (d *deadline) Err() error {
	ctx := d.start()
	if d.caller.left() {
		d.end()
	}
	return ctx.Err()
}

// Value asks the real context once there is one. Package context then recognises its
// own type and needs no goroutine to watch d.
func (d *deadline) Value(key any) any {
	if key == (fsm.BasisKey{}) {
		return &d.basis
	}
	d.mu.Lock()
	real := d.real
	d.mu.Unlock()
	if real == nil {
		real = d.parent
	}
	return real.Value(key)
}
