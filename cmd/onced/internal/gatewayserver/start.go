package gatewayserver

import (
	"context"
	"errors"
	"log/slog"
	"strings"

	"github.com/onced/onced/internal/fsguard"
)

// StartHooks connect a gateway to the program that runs it.
type StartHooks struct {
	WaitsForFile func(error)                // the settings cannot be read yet
	Prepare      func(*Config) *slog.Logger // completes a Config that is about to be served, and returns its log
	Started      func(summary string)       // both ports are served
	Refused      func(reason error)         // follows Started and each reload; nil: the present file is served
}

// Run serves the configuration of from until ctx ends. If it refuses that, or cannot start with it, it serves the
// accepted file of its state directory instead.
func Run(ctx context.Context, from Source, hooks StartHooks) error {
	keeper := &acceptedFileKeeper{dir: from.Values[StateDirFlag]}
	if keeper.dir != "" {
		unlock, err := lockStateDir(keeper.dir)
		if err != nil {
			return err
		}
		defer unlock()
		if keeper.accepted, err = readAcceptedFile(keeper.dir); err != nil {
			return err
		}
	}
	accepted := keeper.accepted
	load := func(source Source) (*Config, error) {
		names := strings.TrimPrefix(source.File+" or a secret-file", " or ")
		return fsguard.Await(ctx, names, hooks.WaitsForFile, func() (*Config, error) { return Load(source) })
	}

	var warnings []string
	c, refusal := load(from)
	hasFallback := accepted != nil && accepted.damage == nil && (c == nil || c.takeSnapshot().digest() != accepted.Digest)
	if refusal == nil {
		warnings, refusal = c.checkAgainstAccepted(accepted, keeper.dir)
	}
	if refusal == nil {
		g := &gatewayProcess{live: from, keeper: keeper, hooks: hooks, hasFallback: hasFallback, changesAtStart: warnings}
		if refusal = g.serve(ctx, c); g.hasStarted {
			return refusal
		}
	}
	if !hasFallback || ctx.Err() != nil {
		return refusal
	}

	g := &gatewayProcess{live: from, keeper: keeper, hooks: hooks, refusalAtStart: refusal}
	c, err := load(accepted.source(from, accepted.path))
	if err == nil {
		err = g.serve(ctx, c)
	}
	if g.hasStarted || ctx.Err() != nil {
		return err
	}
	return &ConfigError{refusal.Error() + "; the last accepted file does not start either: " + err.Error(), hintOf(refusal)}
}

// checkAgainstAccepted returns a *ConfigError if c may not replace accepted, which is in dir. accepted may be nil.
func (c *Config) checkAgainstAccepted(accepted *acceptedFile, dir string) (warnings []string, err error) {
	if accepted == nil {
		return nil, nil
	}
	result := c.compareWithAccepted(accepted)
	if dir == "" {
		return result.optOuts, result.refusal(restartHint)
	}
	next := c.takeSnapshot()
	if next.digest() == accepted.Digest {
		return nil, nil
	}
	if permit := accepted.permitFor(next); result.unsafe != nil && c.source.Values[AllowRouteChangesFlag] != permit {
		return result.optOuts, result.refusal("run onced install --" + AllowRouteChangesFlag +
			", or restart the gateway with --" + AllowRouteChangesFlag + "=" + permit)
	}

	// Without its copy, a later start could go back to the old file, and lose the keys of the new one.
	trial := &acceptedFile{configSnapshot: next}
	draft, err := trial.writeDraft(trial.pathIn(dir))
	if err != nil {
		return nil, &ConfigError{"the file could not be saved as accepted: " + err.Error(), "make " + dir + " writable, and try again"}
	}
	draft.Discard()
	return append(result.optOuts, result.unsafe...), nil
}

func hintOf(err error) string {
	if e, ok := errors.AsType[*ConfigError](err); ok {
		return e.Hint
	}
	return ""
}
