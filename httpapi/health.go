package httpapi

import (
	"net/http"
	"strings"
	"time"

	"github.com/onced/onced/idem"
)

// health is the answer of /healthz and /readyz.
type health struct {
	Status string       `json:"status"`
	Reason string       `json:"reason,omitempty"`
	Checks []idem.Check `json:"checks,omitempty"`
}

// serveHealth answers that the process is alive. It must not fail when the quorum is
// lost: an orchestrator would then kill healthy nodes.
func (c *call) serveHealth() *reply {
	return &reply{status: http.StatusOK, outcome: "ok", body: &health{Status: "ok"}}
}

// serveReady answers whether this node can serve, and if not, why.
func (c *call) serveReady() *reply {
	body := &health{Status: "ready"}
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
		if err := c.watches(); err != nil {
			return c.refuse(err)
		}
		body.Checks = checks
	case asked && s != "false":
		return c.refuse(invalid("verbose must be true or false"))
	}
	rep := &reply{status: status, outcome: strings.ReplaceAll(body.Status, " ", "_"), body: body}
	if status == http.StatusServiceUnavailable {
		rep.retryAfter = time.Second
	}
	return rep
}

// whyNotJoined returns what a node that is in no cluster yet waits for, or "". /readyz
// tells everybody the same.
func (s *Server) whyNotJoined() string {
	for _, check := range s.node.Ready() {
		if check.Name == "joined" && !check.OK {
			return check.Detail
		}
	}
	return ""
}
