package archive

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/onced/onced/internal/pace"
	"github.com/onced/onced/internal/sleep"
)

const (
	// maxCheckpointAge limits how long a checkpoint keeps files that the state has deleted.
	maxCheckpointAge = time.Hour
	// clearFailuresAfter is longer than any call to the target that makes no progress. An upload that has
	// lasted so long ends the warnings about earlier failures.
	clearFailuresAfter = time.Minute
)

var (
	errLowSpaceForBase  = errors.New("the data disk has less than twice its reserve left, and a base would hold on to more of it")
	errCheckpointTooOld = errors.New("the upload has taken an hour, and goes on with a new checkpoint")
)

// writeBase uploads the files of the present state that the target lacks, and then their list.
func (w *baseWriter) writeBase(ctx context.Context, owner Owner) error {
	stored, err := w.listArchivedFiles(ctx, owner)
	if err != nil {
		return err
	}
	if w.source.IsDiskLowOnSpace() {
		return errLowSpaceForBase
	}

	began := time.Now()
	checkpoint, err := w.source.Checkpoint()
	if err != nil {
		return err
	}
	list := checkpoint.List()
	list.Instance, list.NodeID = owner.Instance, w.nodeID
	uploaded, err := w.uploadFiles(ctx, checkpoint, list, stored)
	if err := errors.Join(err, checkpoint.Close()); err != nil {
		return err
	}

	object := list.Encode()
	if len(object) > maxObjectSize {
		return fmt.Errorf("the list of the state's %d files has more than %d MiB", len(list.Files), maxObjectSize>>20)
	}
	if err := w.putObject(ctx, list.Name(), bytes.NewReader(object), int64(len(object))); err != nil {
		return err
	}

	w.newest = logPosition{list.Index, list.Time}
	w.progress.recordBaseWritten(w.newest, began)
	w.log.Info("archived a base", "index", list.Index, "files", len(list.Files), "bytes", list.Size(),
		"uploaded", uploaded, "took", time.Since(began).Round(time.Millisecond))
	return nil
}

// uploadFiles makes sure that the target has each file, and fills in its hash. It returns the
// bytes that it has uploaded.
func (w *baseWriter) uploadFiles(
	ctx context.Context, checkpoint Checkpoint, list *Base, stored archivedFilesByHash,
) (uploaded int64, err error) {
	missing, err := w.skipUploadedFiles(checkpoint, list, stored)
	if err != nil {
		return 0, err
	}
	ctx, stop := w.contextUntilCheckpointMustDrop(ctx)
	defer stop()
	for _, f := range missing {
		sent, err := w.uploadFile(ctx, checkpoint, list.Owner(), f, stored)
		if err != nil {
			return uploaded, cmp.Or(context.Cause(ctx), err)
		}
		uploaded += sent
		if err := checkpoint.Unlink(f.Name); err != nil {
			return uploaded, err
		}
	}
	return uploaded, nil
}

// skipUploadedFiles unlinks the files that the target is known to have, and returns the others. It
// forgets the hashes of files that the state no longer has.
func (w *baseWriter) skipUploadedFiles(
	checkpoint Checkpoint, list *Base, stored archivedFilesByHash,
) (missing []*File, err error) {
	known := map[string]string{}
	for i := range list.Files {
		f := &list.Files[i]
		f.SHA256 = w.hashes[f.Stamp]
		if !stored.has(*f) {
			missing = append(missing, f)
			continue
		}
		known[f.Stamp] = f.SHA256
		if err := checkpoint.Unlink(f.Name); err != nil {
			return nil, err
		}
	}
	w.hashes = known
	return missing, nil
}

// contextUntilCheckpointMustDrop returns a context that ends when the checkpoint must be dropped. A call to the
// target that makes no progress ends by itself.
func (w *baseWriter) contextUntilCheckpointMustDrop(ctx context.Context) (limited context.Context, stop func()) {
	limited, cancel := context.WithCancelCause(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for began := time.Now(); sleep.For(limited, time.Second) == nil; {
			if w.source.IsDiskLowOnSpace() {
				cancel(errLowSpaceForBase)
			}
			if time.Since(began) >= clearFailuresAfter {
				w.progress.recordJobResult(jobBase, nil)
				w.progress.recordJobResult(jobRemoval, nil) // it cannot be tried during a base
			}
			if time.Since(began) >= maxCheckpointAge {
				cancel(errCheckpointTooOld)
			}
		}
	}()
	return limited, func() {
		cancel(nil)
		<-ended
	}
}

// uploadFile checks and hashes a file, and uploads it unless the target has it.
func (w *baseWriter) uploadFile(
	ctx context.Context, checkpoint Checkpoint, owner Owner, f *File, stored archivedFilesByHash,
) (sent int64, err error) {
	began := time.Now()
	file, err := checkpoint.Open(f.Name)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	sum := sha256.New()
	if _, err := io.CopyN(sum, file, f.Size); err != nil {
		return 0, fmt.Errorf("read %s: %w", file.Name(), err)
	}
	f.SHA256 = hex.EncodeToString(sum.Sum(nil))
	restUntil := time.Now().Add(pace.Quarter * time.Since(began)) // the upload counts as a part of the pause

	if !stored.has(*f) {
		if err := w.putObject(ctx, owner.File(f.SHA256), file, f.Size); err != nil {
			return 0, err
		}
		sent = f.Size
	}
	if f.Stamp != "" {
		w.hashes[f.Stamp] = f.SHA256
	}
	_ = sleep.For(ctx, time.Until(restUntil))
	return sent, ctx.Err()
}
