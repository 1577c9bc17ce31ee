package hostinstall

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
)

// stepRunner takes the steps of a plan on this host.
type stepRunner struct {
	options  Options
	binary   []byte
	facts    hostFacts
	warnings io.Writer
}

func (r stepRunner) takeStep(ctx context.Context, st step) error {
	switch s := st.service; st.action {
	case checkStop:
		return checkClusterCanSpareNode(ctx, s.settings)
	case reloadGateway:
		return reloadRunningGateway(ctx, r.warnings)
	case keepFormer:
		return r.keepFormerGateway(s)
	case applyByReload:
		return r.applyByReload(ctx, slices.Collect(maps.Keys(s.selectFilesToCopy(r.facts.folderOf(s.name)))))
	case markUnfinished:
		return writeSystemFile(s.name.unfinishedPath(), []byte(st.content), 0o600)
	case installBinary:
		return writeSystemFile(binaryPath, r.binary, 0o755)
	case createUser:
		return r.createUser(ctx, s)
	case createGroup:
		_, err := runProgram(ctx, "groupadd", "--system", string(s.name))
		return err
	case removeState:
		return os.RemoveAll(gatewayStateDir)
	case writePermit:
		return writeSystemFile(permitDropInPath, fmt.Appendf(nil, permitDropIn, s.settings.Permit), 0o644)
	case installUnit:
		return writeSystemFile(s.name.unitPath(), []byte(s.name.releasedUnit()), 0o644)
	case copyFile, ownSettings, ownBackupDisk:
		return r.takeStepForUser(ctx, st)
	case reloadSystemd:
		return runSystemctl(ctx, "daemon-reload")
	case enableService:
		return runSystemctl(ctx, "enable", s.name.unitName())
	case startService:
		_ = runSystemctl(ctx, "reset-failed", s.name.unitName()) // earlier failures count towards the start limit
		return runSystemctl(ctx, "start", s.name.unitName())
	case restartService:
		_ = runSystemctl(ctx, "reset-failed", s.name.unitName())
		return runSystemctl(ctx, "try-restart", s.name.unitName())
	case awaitLive:
		return awaitService(ctx, s, "/healthz", liveLimit, r.warnings)
	case awaitReady:
		if st.goesBack {
			return awaitService(ctx, s, "/readyz", goBackLimit, r.warnings)
		}
		return awaitService(ctx, s, "/readyz", readyLimit, r.warnings)
	case warnIfNotReady:
		if _, err := probeService(ctx, s.settings, "/readyz"); err != nil {
			fmt.Fprintf(r.warnings, "warning: %s runs, but is not ready, so guarded requests can get 503: %v\n", s.name, err)
		}
		return nil
	case renameFolder:
		return renameFolderForShredding(r.facts.folder)
	case shredFolder:
		return shredTree(r.facts.folder.leftoverPath())
	}
	return fmt.Errorf("unknown step %q", st.action)
}

func runSystemctl(ctx context.Context, args ...string) error {
	_, err := runProgram(ctx, "systemctl", append([]string{"--no-ask-password"}, args...)...)
	return err
}

func (r stepRunner) createUser(ctx context.Context, s *serviceFacts) error {
	home := "/nonexistent"
	if s.name == Node {
		home = "/var/lib/onced"
	}
	args := []string{"--system", "--no-create-home", "--home-dir", home, "--shell", "/usr/sbin/nologin"}
	if uid := r.options.uidForNewUser(s.name); uid != 0 {
		args = append(args, "--uid", strconv.Itoa(uid))
	}
	if s.hasGroup {
		args = append(args, "--gid", string(s.name))
	} else {
		args = append(args, "--user-group")
	}

	_, err := runProgram(ctx, "useradd", append(args, string(s.name))...)
	return err
}

// takeStepForUser takes a step that needs the ids of the service's user, whom an earlier step may have created.
func (r stepRunner) takeStepForUser(ctx context.Context, st step) error {
	s := st.service
	user, _, err := lookUpAccount(ctx, s.name)
	if err != nil {
		return err
	}
	if user == nil {
		return fmt.Errorf("there is no user %s", s.name)
	}

	switch st.action {
	case copyFile:
		return writeSettingsFile(s.name.settingsDir(), st.name, []byte(st.content), user)
	case ownSettings:
		return changeOwnerOfTree(s.name.settingsDir(), user)
	}
	// A share may refuse root, and still let the node write. The node checks that at its start.
	if err := os.Chown(s.backups.dir, user.uid, user.gid); err != nil {
		fmt.Fprintf(r.warnings, "warning: %v: make sure that the user %s may write there\n", err, s.name)
	}
	return nil
}

// StepError says that a step has failed after the host was changed.
type StepError struct {
	Message, Hint string
	ServiceIsDown bool // the files are installed, but the service does not start with them, or does not respond
}

func (e *StepError) Error() string { return e.Message }

// explainFailedStep adds the end of the journal if the service itself has failed.
func explainFailedStep(ctx context.Context, st step, err error) *StepError {
	e := &StepError{Message: fmt.Sprintf("the step %q has failed: %v", cmp.Or(st.description, string(st.action)), err), Hint: "remove the cause, and run this command again"}
	if errors.Is(err, errServesEarlierFile) {
		e.ServiceIsDown = true
		e.Hint = "journalctl -u onced-gateway has the whole refusal. Go on to no other host. Remove the cause, and run this command again"
		return e
	}
	switch st.action {
	case startService, restartService, awaitLive, awaitReady:
		name := st.service.name
		journal, _ := runProgram(ctx, "journalctl", "--no-pager", "--output=cat", "--lines=12", "--unit", name.unitName())
		e.ServiceIsDown = true
		e.Hint = fmt.Sprintf("journalctl -u %s ends with:\n    %s\n  Go on to no other host. Remove the cause, and run this command again. "+
			"An upgrade leaves a stopped service stopped: start it with systemctl start %[1]s",
			name, strings.ReplaceAll(strings.TrimSpace(journal), "\n", "\n    "))
	}
	return e
}
