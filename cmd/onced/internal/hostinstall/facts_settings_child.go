package hostinstall

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// ReadSettingsFlag is the hidden flag with which onced install calls ServeSettingsRequest.
const ReadSettingsFlag = "read-settings"

// settingsLimit leaves time for two reads within factsLimit.
const settingsLimit = 25 * time.Second

// childRequest goes to the child process on its standard input. The child starts as root, because the service's
// user may not be allowed to run this copy of the binary. So it gets the unit's variables only as data.
type childRequest struct {
	SettingsRequest
	Dir      string
	UID, GID int // a UID of 0 keeps the user
	Groups   []int
}

type childResponse struct {
	Settings *Settings
	Refusal  *Refusal
}

// readSettingsInChild reads settings in a process of its own, which has the service's user, directory and variables.
func readSettingsInChild(ctx context.Context, request childRequest, warnings io.Writer) (*Settings, error) {
	var in bytes.Buffer
	if err := gob.NewEncoder(&in).Encode(request); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, settingsLimit, errors.New("a file that they name hangs"))
	defer cancel()

	child := exec.CommandContext(ctx, "/proc/self/exe", "install", "--"+ReadSettingsFlag)
	child.Env, child.Stdin, child.Stderr, child.WaitDelay = []string{}, &in, warnings, time.Second
	out, err := child.Output()
	var response childResponse
	if err == nil {
		err = gob.NewDecoder(bytes.NewReader(out)).Decode(&response)
	}

	switch {
	case err != nil:
		return nil, fmt.Errorf("their check has not finished: %w", cmp.Or(context.Cause(ctx), err))
	case response.Refusal != nil:
		return nil, response.Refusal
	}
	return response.Settings, nil
}

// ServeSettingsRequest is the child of readSettingsInChild. It changes the user, the directory and the
// environment of this process for good.
func ServeSettingsRequest(in io.Reader, out io.Writer, read SettingsReader) error {
	var request childRequest
	if err := gob.NewDecoder(in).Decode(&request); err != nil {
		return err
	}

	var response childResponse
	err := request.becomeService()
	if err == nil {
		response.Settings, err = read(request.SettingsRequest)
	}
	if err != nil && !errors.As(err, &response.Refusal) {
		response.Refusal = &Refusal{Message: err.Error()}
	}
	return gob.NewEncoder(out).Encode(response)
}

func (r childRequest) becomeService() error {
	if err := os.Chdir(r.Dir); err != nil {
		return err
	}
	if r.UID != 0 {
		if err := errors.Join(syscall.Setgroups(r.Groups), syscall.Setgid(r.GID), syscall.Setuid(r.UID)); err != nil {
			return fmt.Errorf("cannot read them as uid %d: %w", r.UID, err)
		}
	}
	for _, assignment := range r.Environment {
		name, value, _ := strings.Cut(assignment, "=")
		_ = os.Setenv(name, value) // systemd skips an invalid one too
	}
	return nil
}
