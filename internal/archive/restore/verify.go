package restore

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target"
)

// Verify reads every list, every file that a list names, and every segment, of all nodes. It
// returns the objects that cannot be used. Nodes may write and remove meanwhile.
func (j *Job) Verify(ctx context.Context) ([]*Fault, error) {
	if err := j.verifyBases(ctx); err != nil {
		return nil, err
	}
	var done int64
	err := fetchConcurrentlyInOrder(ctx, j.segments, segmentsAtOnce, j.readSegment,
		func(_ archive.Name, _ *archive.Segment, err error) error {
			done++
			j.reportProgress(ReadingSegments, done, int64(len(j.segments)))
			return ignoreObjectFault(err)
		})
	if err != nil {
		return nil, err
	}
	needed, err := j.baseFileSizes(ctx) // again: a node removes a list before its files
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(j.allFaults(), func(f *Fault) bool {
		_, isNeeded := needed[f.Object]
		return f.isMissing() && !isNeeded && !errors.Is(f.Err, target.ErrCold)
	}), nil
}

func (j *Job) verifyBases(ctx context.Context) error {
	sizes, err := j.baseFileSizes(ctx)
	if err != nil {
		return err
	}
	var done, total int64
	for _, size := range sizes {
		total += size
	}
	files := slices.SortedFunc(maps.Keys(sizes), func(a, b archive.Name) int { return strings.Compare(a.SHA256, b.SHA256) })
	read := func(ctx context.Context, name archive.Name) (struct{}, error) {
		return struct{}{}, j.readWithRetries(ctx, name, func() error {
			return j.copyAndVerifyFile(ctx, io.Discard, name, sizes[name])
		})
	}
	return fetchConcurrentlyInOrder(ctx, files, filesAtOnce, read, func(name archive.Name, _ struct{}, err error) error {
		done += sizes[name]
		j.reportProgress(ReadingFiles, done, total)
		return ignoreObjectFault(err)
	})
}

// baseFileSizes returns the files that the readable lists name, with their sizes.
func (j *Job) baseFileSizes(ctx context.Context) (map[archive.Name]int64, error) {
	sizes := map[archive.Name]int64{}
	err := fetchConcurrentlyInOrder(ctx, j.bases, filesAtOnce, j.readBaseFileList,
		func(name archive.Name, b *archive.Base, err error) error {
			if err != nil {
				return ignoreObjectFault(err)
			}
			for _, f := range b.Files {
				sizes[name.File(f.SHA256)] = f.Size
			}
			return nil
		})
	return sizes, err
}

func ignoreObjectFault(err error) error {
	if isObjectFault(err) {
		return nil
	}
	return err
}
