package gatewayserver

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// acceptanceInterval is how often a gateway checks whether it has become ready with its file.
const acceptanceInterval = time.Second

// acceptedFileKeeper knows the file with which a new one is compared.
type acceptedFileKeeper struct {
	dir string // "": the file is kept only in memory, and is accepted as soon as it is served

	mu       sync.Mutex
	accepted *acceptedFile   // nil: there is none yet
	served   *configSnapshot // nil: nothing is served yet
	isReady  bool            // the gateway has been ready with served
	unsaved  bool            // dir lacks accepted
}

// setServed notes the configuration whose rules the guard has now.
func (k *acceptedFileKeeper) setServed(s configSnapshot, isReady bool, logger *slog.Logger) (saveErr error) {
	k.mu.Lock()
	k.served, k.isReady = &s, false
	k.mu.Unlock()

	if isReady || k.dir == "" {
		return k.accept(&s, logger)
	}
	return nil
}

// current returns the accepted file, and what is served if that is not accepted and saved yet. Both may be nil.
func (k *acceptedFileKeeper) current() (accepted *acceptedFile, pending *configSnapshot) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.isReady && !k.unsaved {
		return k.accepted, nil
	}
	return k.accepted, k.served
}

// accept records that the gateway is ready with s, unless a reload has replaced s. If the copy cannot be saved,
// the gateway goes on, and the next call tries again.
func (k *acceptedFileKeeper) accept(s *configSnapshot, logger *slog.Logger) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s == nil || s != k.served {
		return nil
	}

	k.isReady = true
	hasFailed := k.unsaved
	if k.accepted == nil || k.accepted.damage != nil || k.accepted.Digest != s.digest() {
		k.accepted = &acceptedFile{configSnapshot: *s, Digest: s.digest(), AcceptedAt: time.Now().UTC()}
		k.unsaved = k.dir != ""
	}
	if !k.unsaved {
		return nil
	}

	err := k.accepted.save(k.dir)
	switch k.unsaved = err != nil; {
	case err == nil:
		logger.Info("the file is accepted, and the state directory has its copy", "state-dir", k.dir)
	case !hasFailed:
		logger.Error("the accepted file cannot be saved, so a start would not compare with it; the gateway keeps trying", "cause", err)
	}
	return err
}

// checkReadinessAndAccept is the check of /readyz. So whoever has seen the gateway ready knows that its file is accepted.
func (g *gatewayProcess) checkReadinessAndAccept(ctx context.Context) error {
	_, pending := g.keeper.current() // first, so that the check is of these rules
	if err := g.guard.Check(ctx); err != nil {
		return err
	}
	_ = g.keeper.accept(pending, g.logger)
	return nil
}

// acceptOnceReady checks the readiness while a file waits for it, because nobody may ask /readyz. It ends with ctx.
func (g *gatewayProcess) acceptOnceReady(ctx context.Context) {
	for ticks := time.Tick(acceptanceInterval); ; {
		select {
		case <-ticks:
		case <-ctx.Done():
			return
		}
		if _, pending := g.keeper.current(); pending != nil {
			g.admin.whyNotReady(ctx)
		}
	}
}
