package hostinstall

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/onced/onced/internal/fsguard"
)

// factsLimit ends the wait for a disk or a share that hangs.
const factsLimit = time.Minute

// Run checks this host, and then installs or upgrades it. It prints each step to out before it takes it.
// After a *StepError the host is partly changed, and after any other error not at all.
//
// Run changes the umask of the process.
func Run(ctx context.Context, o Options, out, warnings io.Writer) (err error) {
	if o.Folder != "" {
		if o.Folder, err = filepath.Abs(o.Folder); err != nil {
			return err
		}
	}
	unlock, err := lockHost()
	if err != nil {
		return err
	}
	defer unlock()

	binary, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return err
	}
	if err := awaitIdleUnits(ctx); err != nil {
		return err
	}
	facts, err := fsguard.Get(ctx, &fsguard.Guard{Limit: factsLimit}, "the settings, the data or the backup directory",
		func(string) (hostFacts, error) { return factGatherer{o, binary, warnings}.gatherHostFacts(ctx) })
	if err != nil {
		return err
	}

	defer func() {
		if f := facts.folder; err != nil && facts.hasOnlyKnownFiles() && f.keepBecause == "" && isPresent(f.path) {
			fmt.Fprintf(warnings, "warning: %s is still there, and holds secrets: delete it if you do not install it\n", f.path)
		}
	}()
	p, err := decidePlan(facts, o)
	if err != nil {
		return err
	}
	for _, warning := range p.warnings {
		fmt.Fprintln(warnings, "warning:", warning)
	}
	return stepRunner{o, binary, facts, warnings}.runPlan(ctx, p, out)
}

// lockHost checks that this is root on a systemd host, and keeps a second run away until unlock is called.
func lockHost() (unlock func(), err error) {
	if os.Geteuid() != 0 {
		return nil, newRefusal("run it with sudo", "onced install needs root, also for --dry-run")
	}
	if !isPresent("/run/systemd/system") { // as sd_booted(3) does
		return nil, newRefusal("run onced server or onced gateway in your own way", "this host does not run systemd")
	}

	syscall.Umask(0o022)
	if err := os.MkdirAll(runDir, 0o711); err != nil {
		return nil, err
	}
	dir, err := os.Open(runDir)
	if err != nil {
		return nil, err
	}
	const pidFile = runDir + "/pid"
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		dir.Close()
		pid, _ := os.ReadFile(pidFile)
		return nil, newRefusal("wait until it has ended, or end it with kill", "another onced install runs on this host, with pid %s (%v)", pid, err)
	}
	return func() { dir.Close() }, errors.Join(os.WriteFile(pidFile, fmt.Append(nil, os.Getpid()), 0o600), os.RemoveAll(draftDir))
}

func (r stepRunner) runPlan(ctx context.Context, p plan, out io.Writer) error {
	for _, st := range p.steps {
		if st.description != "" {
			fmt.Fprintln(out, st.description)
		}
		if r.options.DryRun && st.action != checkStop {
			continue
		}

		err := ctx.Err()
		if err == nil {
			err = r.takeStep(ctx, st)
		}
		if _, refused := errors.AsType[*Refusal](err); refused {
			return err
		}
		if err != nil && st.goesBack {
			return r.goBack(ctx, st, err)
		}
		if err != nil {
			return explainFailedStep(ctx, st, err)
		}
	}

	if r.options.DryRun {
		fmt.Fprintln(out, "nothing was changed, because of --dry-run")
		return nil
	}
	for _, s := range p.services {
		_ = os.Remove(s.unfinishedPath()) // if it stays, the next run only checks the service again
		if s == Gateway {
			forgetFormerGateway()
		}
	}
	for _, note := range p.notes {
		fmt.Fprintln(out, note)
	}
	fmt.Fprintln(out, "done")
	return nil
}
