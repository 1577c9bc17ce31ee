package httpapi

import (
	"crypto/subtle"
	"net/http"
	"strings"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// BootstrapPath is the route of onced bootstrap.
const BootstrapPath = "/v1/cluster/bootstrap"

// Bootstrapped is the response of BootstrapPath.
type Bootstrapped struct {
	Founded bool `json:"founded"` // false: the cluster existed before this call
}

func (c *call) serveBootstrap() *reply {
	if err := c.authorizeBootstrap(); err != nil {
		return c.errorReply(err)
	}
	if err := c.decodeBody(&struct{}{}, true); err != nil {
		return c.errorReply(err)
	}

	ctx := c.newDeadlineContext(0, false)
	defer ctx.cancel()
	founded, err := c.srv.node.Bootstrap(ctx)
	if err != nil {
		return c.errorReply(c.toAPIError(err))
	}
	return &reply{status: http.StatusOK, outcome: "done", body: &Bootstrapped{Founded: founded}}
}

// authorizeBootstrap admits an admin of all namespaces. An empty node has no credentials to check,
// so it admits the first admin's token, or a node's certificate.
func (c *call) authorizeBootstrap() *idem.Error {
	a := c.srv.access
	if a.admitsEverybody() || a.credentials().HasAdmin() {
		return c.requireRole(fsm.RoleAdmin, fsm.AllNamespaces)
	}
	switch lines := c.r.Header["Authorization"]; len(lines) {
	case 0:
		if a.peer != nil && strings.HasPrefix(a.peer(c.r), "node/") {
			return nil
		}
	case 1:
		scheme, token, _ := strings.Cut(lines[0], " ")
		if strings.EqualFold(scheme, "Bearer") && subtle.ConstantTimeCompare(fsm.HashSecret(token), c.srv.node.FirstToken()) == 1 {
			return nil
		}
	}
	a.refusals.WithLabelValues(refusedUnknown).Inc()
	c.w.Header()["Www-Authenticate"] = bearerChallenge
	return &idem.Error{
		Code:   idem.CodeUnauthorized,
		Detail: "this node has no data: send the first admin's token from admin/env.sh, or show a node's certificate",
	}
}
