package httpapi

import (
	"net/http"
	"strings"
	"time"

	"github.com/onced/onced/idem"
)

// healthResponse is the response of /healthz and /readyz.
type healthResponse struct {
	Status string       `json:"status"`
	Reason string       `json:"reason,omitempty"`
	Checks []idem.Check `json:"checks,omitempty"`
}

// serveLiveness responds that the process is alive. It must not fail when the quorum is lost: an
// orchestrator would then kill healthy nodes.
func (c *call) serveLiveness() *reply {
	return &reply{status: http.StatusOK, outcome: "ok", body: &healthResponse{Status: "ok"}}
}

// serveReady reports whether this node can serve, and if not, why.
func (c *call) serveReady() *reply {
	body := &healthResponse{Status: "ready"}
	status := http.StatusOK
	checks := c.srv.node.Ready()
	var reasons []string
	for _, check := range checks {
		if !check.OK {
			reason := check.Name
			if check.Detail != "" {
				reason += ": " + check.Detail
			}
			reasons = append(reasons, reason)
		}
	}
	if len(reasons) > 0 {
		status = http.StatusServiceUnavailable
		body.Status, body.Reason = "not ready", strings.Join(reasons, "; ")
	}

	switch s, asked := c.query["verbose"]; {
	case asked && (s == "" || s == "true"):
		if err := c.authorizeMonitoring(); err != nil {
			return c.errorReply(err)
		}
		body.Checks = checks
	case asked && s != "false":
		return c.errorReply(invalidRequestError("verbose must be true or false"))
	}

	rep := &reply{status: status, outcome: strings.ReplaceAll(body.Status, " ", "_"), body: body}
	if status == http.StatusServiceUnavailable {
		rep.retryAfter = time.Second
	}
	return rep
}

// whyNotJoinedYet returns what a node that is in no cluster yet waits for, or "". That reveals
// nothing: /readyz shows the same to everybody.
func (s *Server) whyNotJoinedYet() string {
	for _, check := range s.node.Ready() {
		if check.Name == "joined" && !check.OK {
			return check.Detail
		}
	}
	return ""
}
