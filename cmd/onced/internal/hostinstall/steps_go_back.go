package hostinstall

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/onced/onced/cmd/onced/internal/gatewayserver"
)

const (
	// formerGatewayPath exists from the first change to a ready gateway until that is ready again.
	formerGatewayPath = runDir + "/onced-gateway.former"
	formerBinaryPath  = "/usr/local/bin/.onced.former"

	// failedEditFile takes an edit of the installed file that the gateway has never served.
	failedEditFile = "gateway.toml.failed"
)

// formerGateway has what a gateway was ready with. It is in a file, so that the run after a killed one can go back too.
type formerGateway struct {
	Files        map[string]string
	Unit         string // "": the unit and the binary stay, because they are unchanged, or a node shares the binary
	AcceptedText string // of the file that it serves; "": unknown
	ProbeAddress string
	StateFiles   []string // the names in its state directory
}

func (r stepRunner) keepFormerGateway(s *serviceFacts) error {
	former := formerGateway{Files: s.installed.files, AcceptedText: s.settings.AcceptedText, ProbeAddress: s.settings.ProbeAddress}
	if s.former != nil {
		former.ProbeAddress = s.former.ProbeAddress
	}
	// This process is ready, so any mark of it is outdated.
	if err := errors.Join(removeIfPresent(gatewayStateDir+"/"+gatewayserver.UnacceptedUseMark), removeIfPresent(formerBinaryPath)); err != nil {
		return err
	}
	if !s.hasStaleState {
		former.StateFiles = listGatewayState(gatewayStateDir)
	}
	if r.facts.binaryDiffers && !r.facts.services[0].exists() && os.Link(binaryPath, formerBinaryPath) == nil {
		former.Unit = s.unit
	}

	var encoded bytes.Buffer
	if err := gob.NewEncoder(&encoded).Encode(former); err != nil {
		return err
	}
	return writeSystemFile(formerGatewayPath, encoded.Bytes(), 0o600)
}

func forgetFormerGateway() {
	_, _ = os.Remove(formerGatewayPath), os.Remove(formerBinaryPath)
}

func removeIfPresent(file string) error {
	if err := os.Remove(file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// listGatewayState returns names that change as soon as a gateway is ready with another file, or runs a request with it.
func listGatewayState(dir string) []string {
	accepted, _ := filepath.Glob(dir + "/accepted-*")
	mark, _ := filepath.Glob(dir + "/" + gatewayserver.UnacceptedUseMark)
	return append(accepted, mark...)
}

var errNewFileHasServed = errors.New("it has served with the new ones, and with the former ones retries could run again")

// goBack gives a gateway the files with which it was ready, and adds the result to the error of the step that has failed.
func (r stepRunner) goBack(ctx context.Context, failed step, cause error) error {
	ctx = context.WithoutCancel(ctx) // an interrupt must not leave it down
	s, e := failed.service, explainFailedStep(ctx, failed, cause)
	fmt.Fprintf(r.warnings, "%s is not ready with its new files: going back\n", s.name)

	err := r.restoreFormerGateway(ctx, s, failed.action == applyByReload || errors.Is(cause, errServesEarlierFile))
	forgetFormerGateway()
	if err != nil {
		e.Message += fmt.Sprintf("\n  Going back to the former files has failed: %v", err)
		return e
	}
	_ = os.Remove(s.name.unfinishedPath())
	e.Message += fmt.Sprintf("\n  %s has its former files again, and is ready", s.name)
	return e
}

// restoreFormerGateway only reloads a gateway that has refused the new file, and so serves the former one.
func (r stepRunner) restoreFormerGateway(ctx context.Context, s *serviceFacts, stillServes bool) error {
	var former formerGateway
	encoded, err := os.ReadFile(formerGatewayPath)
	if err == nil {
		err = gob.NewDecoder(bytes.NewReader(encoded)).Decode(&former)
	}
	if err != nil {
		return err
	}
	hasServed := func() bool { return !slices.Equal(listGatewayState(gatewayStateDir), former.StateFiles) }
	if hasServed() {
		return errNewFileHasServed
	}

	if stillServes {
		if err = r.restoreSettingsFiles(s, former.Files); err == nil {
			_ = r.applyByReload(ctx, nil) // this ends its alert, unless the former file has a refused edit too
		}
	} else if err = runSystemctl(ctx, "stop", s.name.unitName()); err == nil {
		if hasServed() { // until it has stopped, it could begin to
			err = errNewFileHasServed
		} else {
			err = r.restoreStoppedGateway(ctx, s, former)
		}
		err = errors.Join(err, r.takeStep(ctx, step{action: startService, service: s}))
	}
	if err != nil {
		return err
	}
	return retryUntil(ctx, goBackLimit, func() error {
		_, err := probeService(ctx, &Settings{ProbeAddress: former.ProbeAddress}, "/readyz")
		return err
	})
}

func (r stepRunner) restoreStoppedGateway(ctx context.Context, s *serviceFacts, former formerGateway) error {
	files, name := maps.Clone(former.Files), s.name.settingsFileName()
	if text, isFile := files[name]; isFile && former.AcceptedText != "" && former.AcceptedText != decodeText(text) {
		files[name], files[failedEditFile] = former.AcceptedText, text
		fmt.Fprintf(r.warnings, "the edited %s, which the gateway has never served, moves to %s/%s\n", name, s.name.settingsDir(), failedEditFile)
	}

	err := errors.Join(r.restoreSettingsFiles(s, files), removeIfPresent(permitDropInPath))
	if former.Unit != "" { // the unit first, as a new binary runs under an old unit
		err = errors.Join(err, writeSystemFile(s.name.unitPath(), []byte(former.Unit), 0o644), os.Rename(formerBinaryPath, binaryPath))
	}
	return errors.Join(err, runSystemctl(ctx, "daemon-reload"))
}

// restoreSettingsFiles writes the former files, and deletes those that the folder has added.
func (r stepRunner) restoreSettingsFiles(s *serviceFacts, former map[string]string) error {
	var added []string
	if folder := r.facts.folderOf(s.name); folder != nil {
		added = append(slices.Collect(maps.Keys(folder.tree.files)), installRecordFile)
	}
	return restoreFiles(s.name.settingsDir(), former, added, s.user)
}

func restoreFiles(dir string, former map[string]string, perhapsAdded []string, owner *account) error {
	present, err := readFileTree(dir)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	for name, text := range former {
		if now, has := present.files[name]; !has || now != text {
			err = errors.Join(err, writeSettingsFile(dir, name, []byte(text), owner))
		}
	}
	for _, name := range perhapsAdded {
		_, was := former[name]
		if _, is := present.files[name]; is && !was {
			err = errors.Join(err, root.Remove(name))
		}
	}
	return err
}
