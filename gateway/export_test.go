package gateway

import "context"

// Search looks for uncertain keys once, as a running Probe does from time to time.
func (g *Guard) Search(ctx context.Context) error { return g.prober.search(ctx) }
