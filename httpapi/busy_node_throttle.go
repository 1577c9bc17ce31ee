package httpapi

import (
	"context"

	"github.com/onced/onced/internal/pace"
)

// restIfBusy ends a piece of long work, such as a listing or a backup.
func restIfBusy(ctx context.Context, n Node, p *pace.Pacer) {
	if n.Busy() {
		p.Rest(ctx)
	}
	p.Skip()
}
