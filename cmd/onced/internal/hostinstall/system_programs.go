package hostinstall

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/cmd/onced/internal/systemdunit"
)

// programLimit is above the 120 s that a gateway may take to stop, plus the 90 s that systemd gives a start.
const programLimit = 5 * time.Minute

// runProgram returns what a program of the system prints. The program gets no terminal.
func runProgram(ctx context.Context, name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, programLimit)
	defer cancel()
	if _, err := exec.LookPath(name); err != nil {
		name = "/usr/sbin/" + name // su and cron leave that out of PATH
	}

	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stderr, cmd.WaitDelay = &stderr, time.Second
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), errors.Join(ctx.Err(), err), bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), err
}

// unitState has properties of a unit, as systemctl show prints them.
type unitState map[string]string

func readUnitState(ctx context.Context, s Service) (unitState, error) {
	const properties = "ActiveState,UnitFileState,MainPID,InvocationID,Job,StatusText,ExecMainStartTimestampMonotonic"
	out, err := runProgram(ctx, "systemctl", "show", "--property="+properties, s.unitName())
	state := unitState{}
	for line := range strings.Lines(out) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		state[name] = value
	}
	return state, err
}

// isRunning also counts a service that systemd is about to start again after a failure.
func (u unitState) isRunning() bool {
	return u["ActiveState"] == "active" || u["ActiveState"] == "reloading" || u["ActiveState"] == "activating"
}

// describeRefusedFile returns why a gateway serves an earlier file than its present one, or "".
func (u unitState) describeRefusedFile() string {
	if reason, refused := strings.CutPrefix(u["StatusText"], systemdunit.RefusedFileStatus); refused {
		return reason
	}
	return ""
}

// lookUpEntry returns the fields of a user or a group, or nil. Unlike package os/user in a static
// binary, getent also asks LDAP and the like.
func lookUpEntry(ctx context.Context, database, key string) ([]string, error) {
	const notFound = 2
	out, err := runProgram(ctx, "getent", database, key)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == notFound {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	fields := strings.Split(strings.TrimSpace(out), ":")
	if len(fields) < 4 {
		return nil, fmt.Errorf("getent %s %s prints no entry", database, key)
	}
	return fields, nil
}

// lookUpAccount returns the user of a service, or nil, and whether the service's group exists.
func lookUpAccount(ctx context.Context, s Service) (user *account, hasGroup bool, err error) {
	group, err := lookUpEntry(ctx, "group", string(s))
	if err != nil {
		return nil, false, err
	}
	entry, err := lookUpEntry(ctx, "passwd", string(s))
	if entry == nil {
		return nil, group != nil, err
	}

	gid := entry[3]
	if group != nil {
		gid = group[2] // the unit names this group
	}
	groups, err := runProgram(ctx, "id", "-G", string(s))
	var ids []int
	for _, field := range append([]string{entry[2], gid}, strings.Fields(groups)...) {
		id, notNumber := strconv.Atoi(field)
		ids, err = append(ids, id), errors.Join(err, notNumber)
	}
	return &account{uid: ids[0], gid: ids[1], groups: ids[1:]}, group != nil, err
}
