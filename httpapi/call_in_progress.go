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
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
)

// call is one request in progress, with what the response, the log and the metrics need of it. Only
// the request's goroutine uses it. The comment on Server describes its path.
type call struct {
	srv *Server
	w   http.ResponseWriter
	r   *http.Request

	query             map[string]string // query parameters, each known and given only once
	operation         string            // name of the route and method, a label of the metrics
	namespace         string            // from the path, validated
	key               string            // validated
	credentialName    string            // from the path, validated
	nodeID            string            // from the path, validated
	correlationID     string
	credential        *fsm.Credential       // the caller's credential; nil until it is checked
	timeout           time.Duration         // for the decision, without the wait
	notAfter          fsm.Time              // log time after which the caller no longer waits; 0: not given
	policy            *fsm.Policy           // how the namespace treats responses, once looked up
	encryptionKey     encryption.ID         // the current one, looked up with policy; 0: encryption is off
	keyedDigests      bool                  // looked up with policy
	responses         []responseAsSubmitted // those that were put into commands
	batchingMode      string                // the query parameter joined of a batch; "": its items come from one caller
	usesOutcomeBudget bool                  // a batch of outcomes that is served although slow readers hold the response budget

	attemptEndings map[string][]*fsmpb.AuditEntry // by key, once a refused resolve has asked for them

	headerValues    headerValueArena
	spareCommands   []fsm.Command // preallocated commands of a batch that are still unused
	started         time.Time
	waitedForHolder time.Duration // how much of its time it waited for another attempt
	status          int
	outcome         string // outcome or error code, a label of the metrics
	sent            bool
}

// newDeadlineContext returns the context for a proposal or a read, with the call's timeout plus
// wait. It ends when the caller disconnects, unless keep is set. Outcomes set keep: once one has
// arrived, the outcome should be recorded whether or not its sender is still connected (B48).
func (c *call) newDeadlineContext(wait time.Duration, keep bool) *lazyDeadlineContext {
	ctx, at := c.r.Context(), time.Now().Add(c.timeout+wait)
	var d *lazyDeadlineContext
	if keep {
		d = newLazyDeadlineContext(context.WithoutCancel(ctx), at)
	} else {
		d = newLazyDeadlineContext(ctx, at)
		d.caller = callerConnFrom(ctx)
	}
	return d
}

// newCommand returns an empty command.
func (c *call) newCommand() *fsm.Command {
	if len(c.spareCommands) == 0 {
		return new(fsm.Command)
	}
	cmd := &c.spareCommands[0]
	c.spareCommands = c.spareCommands[1:]
	return cmd
}

// readStateMachine runs f on the state machine, as fresh as o asks for, within the call's deadline.
func (c *call) readStateMachine(o fsm.ReadOptions, f func(m *fsm.Machine, now fsm.Moment)) (uint64, fsm.Time, *idem.Error) {
	ctx := c.newDeadlineContext(0, false)
	defer ctx.cancel()
	o.Credential = c.assumptionsForLeaderToCheck().Credential
	index, at, err := c.srv.node.Read(ctx, o, f)
	if err != nil {
		return 0, 0, c.toAPIError(err)
	}
	if o.Strong { // the state may be much newer now than the one that authorized the caller
		return index, at, c.reauthenticateIfCredentialChanged()
	}
	return index, at, nil
}

// proposeAdminCommand proposes one command of the control plane. It returns the result, or the
// error reply if there is none.
func (c *call) proposeAdminCommand(cmd *fsm.Command) (*adminCommandResult, *reply) {
	ctx := c.newDeadlineContext(0, false)
	defer ctx.cancel()
	d, fault := c.proposeOne(ctx, cmd, 0)
	if fault != nil {
		return nil, c.errorReply(c.toAPIError(fault))
	}
	if len(d.Results) != 1 {
		return nil, c.errorReply(c.logInternalError("node gave %d results to 1 command", len(d.Results)))
	}
	res := &d.Results[0]
	if res.Code != "" {
		// This refusal does not prove that the namespace exists.
		if res.Code == idem.CodeNamespaceNotFound || res.Code == idem.CodeNamespaceRetired {
			c.srv.metrics.forgetNamespace(c.namespace)
		}
		return nil, c.stateMachineRefusalReply(&keyOperation{cmd: cmd, correlationID: c.correlationID}, d, res)
	}
	ok, known := statusByOutcome[res.Outcome]
	if !known {
		return nil, c.errorReply(c.logInternalError("outcome %v without a table row", res.Outcome))
	}
	return &adminCommandResult{res, d.Index, d.Time, *ok}, nil
}

// adminCommandResult is the result of one command that is not about a key.
type adminCommandResult struct {
	result  *fsm.Result
	index   uint64
	at      fsm.Time
	outcome outcomeHTTPStatus
}

func (r *adminCommandResult) toReply() *reply {
	return &reply{status: r.outcome.status, outcome: r.outcome.name, index: r.index, at: r.at}
}

// lookUpNamespace returns the namespace, or an error if it does not exist or is retired.
func lookUpNamespace(m namespaceAndStatusReader, name string) (*fsm.Namespace, *idem.Error) {
	ns, ok := m.Namespace(name)
	switch {
	case !ok:
		return nil, missingNamespaceError(idem.CodeNamespaceNotFound, name)
	case ns.Retired:
		return nil, missingNamespaceError(idem.CodeNamespaceRetired, name)
	}
	return ns, nil
}

// missingNamespaceError returns the error for a namespace that does not exist or is retired. It
// names the namespace, which a program often takes from its settings.
func missingNamespaceError(code idem.Code, name string) *idem.Error {
	detail := "namespace: " + name + " does not exist: create it first with PUT /v1/namespaces/" + name
	if code == idem.CodeNamespaceRetired {
		detail = "namespace: " + name + " was deleted, and its name cannot be used again"
	}
	return &idem.Error{Code: code, Detail: detail}
}

// correlationIDOf returns the caller's X-Correlation-ID, or a new id if it has sent none
// or a malformed one: that is no reason to refuse a call.
func correlationIDOf(r *http.Request, newID func() string) string {
	if lines := r.Header["X-Correlation-Id"]; len(lines) == 1 && idem.CheckCorrelationID(lines[0]) == nil {
		return lines[0]
	}
	return newID()
}

// recoverPanicAndLogRequest is deferred in every call. It turns a panic into a 500 that reveals no internals,
// counts the response and logs the request.
func (c *call) recoverPanicAndLogRequest() {
	if cause := recover(); cause != nil {
		if cause == http.ErrAbortHandler {
			panic(cause)
		}
		c.srv.log.Error("panic while serving", "correlation_id", c.correlationID, "operation", c.operation,
			"panic", cause, "stack", string(debug.Stack()))
		if c.sent {
			panic(http.ErrAbortHandler) // the response is incomplete: close the connection
		}
		c.sendReply(c.errorReply(&idem.Error{Code: idem.CodeInternal}))
	}
	c.recordMetricsAndLog(c.operation, c.status, c.outcome, c.key, c.correlationID)
}

// recordMetricsAndLog counts, times and logs a response.
func (c *call) recordMetricsAndLog(operation string, status int, outcome, key, correlation string) {
	took := c.srv.now().Sub(c.started)
	c.srv.metrics.countResponse(operation, outcome, c.namespace)
	c.srv.metrics.observeLatency(operation, max(0, took-c.waitedForHolder))
	if !c.srv.log.Enabled(context.Background(), slog.LevelDebug) {
		return
	}
	c.srv.log.Debug("request", "operation", operation, "status", status, "outcome", outcome,
		"namespace", c.namespace, "key_hash", hashKeyForLog(key), "took", took, "correlation_id", correlation)
}

// hashKeyForLog stands for a key in logs, because keys may identify customers' orders.
func hashKeyForLog(key string) string {
	if key == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:8])
}

// lazyDeadlineContext is context.WithDeadline for calls that mostly end before anything waits for
// them. It creates the timer, and registers with the parent, only when Done or Err is
// first called. Until then it costs nothing.
type lazyDeadlineContext struct {
	parent context.Context
	at     time.Time
	caller *callerConn // ends the context when it disconnects; nil: it does not, or that cannot be checked

	mu         sync.Mutex
	real       context.Context // nil until it is needed
	cancelReal context.CancelFunc
	cancelled  bool
}

func newLazyDeadlineContext(parent context.Context, at time.Time) *lazyDeadlineContext {
	if earlier, ok := parent.Deadline(); ok && earlier.Before(at) {
		at = earlier
	}
	return &lazyDeadlineContext{parent: parent, at: at}
}

// ensureRealContext returns the real context behind d, and creates it if necessary.
func (d *lazyDeadlineContext) ensureRealContext() context.Context {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.real == nil {
		d.real, d.cancelReal = context.WithDeadline(d.parent, d.at)
		if d.cancelled {
			d.cancelReal()
		}
	}
	return d.real
}

// cancel ends d, like the CancelFunc of context.WithDeadline.
func (d *lazyDeadlineContext) cancel() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cancelled = true
	if d.cancelReal != nil {
		d.cancelReal()
	}
}

func (d *lazyDeadlineContext) Deadline() (time.Time, bool) { return d.at, true }

func (d *lazyDeadlineContext) Done() <-chan struct{} { return d.ensureRealContext().Done() }

// Err also checks the caller's connection, because cluster calls it right before it
// appends a call to the log.
func (d *lazyDeadlineContext) Err() error {
	ctx := d.ensureRealContext()
	if d.caller.hasDisconnected() {
		d.cancel()
	}
	return ctx.Err()
}

// Value asks the real context once there is one. Package context then recognises its
// own type and needs no goroutine to watch d.
func (d *lazyDeadlineContext) Value(key any) any {
	d.mu.Lock()
	real := d.real
	d.mu.Unlock()
	if real == nil {
		real = d.parent
	}
	return real.Value(key)
}
