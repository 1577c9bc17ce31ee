package gatewayserver

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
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

	marked atomic.Pointer[configSnapshot] // the last one that has written UnacceptedUseMark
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

// UnacceptedUseMark is a file in the state directory. It tells onced install that a gateway which was not ready has
// still run a guarded request, so that the former file must not come back.
const UnacceptedUseMark = "unaccepted-file-has-served"

// markUnacceptedUse is called for each guarded request that has reached the service.
func (k *acceptedFileKeeper) markUnacceptedUse() {
	if _, pending := k.current(); pending != nil && k.dir != "" && k.marked.Swap(pending) != pending {
		_ = os.WriteFile(filepath.Join(k.dir, UnacceptedUseMark), nil, 0o600) // a start has checked that it can write here
	}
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
