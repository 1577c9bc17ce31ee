package httpapi

import (
	"context"

	"github.com/onced/onced/internal/pace"
)

// nodeBusyReporter is a Node that knows whether callers need its processors.
type nodeBusyReporter interface{ Busy() bool }

// restIfBusy ends a piece of long work, such as a listing or a backup. It rests unless the node is known to be idle.
func restIfBusy(ctx context.Context, n Node, p *pace.Pacer) {
	if node, knows := n.(nodeBusyReporter); !knows || node.Busy() {
		p.Rest(ctx)
	}
	p.Skip()
}
