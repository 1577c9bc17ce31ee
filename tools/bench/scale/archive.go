package scale

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/onced/onced/tools/bench/host"
	"github.com/onced/onced/tools/bench/table"
)

// cpuCosts are the seconds of processor time that one build needs for a state.
type cpuCosts struct {
	filter  float64 // from the start of a node until its key filter is built
	checked float64 // until its records are checked too
	copy    float64 // what a scheduled backup or a first base adds to that
	restore float64
}

// measureArchive compares the archive with the scheduled backups of --baseline, and then measures what
// it costs and loses under load.
func (r *runner) measureArchive(ctx context.Context) error {
	if r.Baseline == "" {
		return errors.New("it needs --baseline, a binary of release 0.3.0")
	}
	b, err := r.prepareBulkState(ctx, "archive", false, r.archiveRecords)
	if err != nil {
		return err
	}

	// The model counts bytes and the comparison counts processor time, so they can run together.
	modelling, cancel := context.WithCancel(ctx)
	defer cancel()
	var modelled figures
	modelDone := make(chan error)
	go func() {
		var err error
		modelled, err = r.modelFigures(modelling, clientRecords, r.archiveModelSize)
		modelDone <- err
	}()

	if err := r.compareCosts(ctx, b); err != nil {
		cancel()
		<-modelDone
		return err
	}
	if err := <-modelDone; err != nil {
		return fmt.Errorf("the model: %w", err)
	}

	for _, f := range modelled {
		if strings.HasSuffix(f.what, hourlyBase) {
			r.table.add("in the model of "+f.what, f.value, f.unit, f.note)
		}
	}
	return r.archiveUnderLoad(ctx)
}

// compareCosts adds the processor times of this build against those of the baseline.
func (r *runner) compareCosts(ctx context.Context, b *bulkState) error {
	var ours, theirs []cpuCosts
	for range r.Rounds {
		with, err := r.measureCosts(ctx, b, copyMethod{r.Onced, "--archive", recordsChecked, baseArchived})
		if err != nil {
			return err
		}
		before, err := r.measureCosts(ctx, b, copyMethod{r.Baseline, "--backup-dir", filterBuilt, backupWritten})
		if err != nil {
			return fmt.Errorf("the baseline: %w", err)
		}
		r.logf("archive: seconds of processor time: %+.2f; the baseline: %+.2f", with, before)
		ours, theirs = append(ours, with), append(theirs, before)
	}

	version, err := exec.CommandContext(ctx, r.Baseline, "version").Output()
	if err != nil {
		return fmt.Errorf("the version of the baseline: %w", err)
	}
	r.table.add("records", float64(b.records()), whole, "the baseline is `"+strings.TrimSpace(string(version))+"`")

	compare := func(what string, figure func(cpuCosts) float64) {
		var our, their, ratios []float64
		for i := range ours {
			our = append(our, 1e6*figure(ours[i])/float64(b.records()))
			their = append(their, 1e6*figure(theirs[i])/float64(b.records()))
			ratios = append(ratios, our[i]/their[i])
		}
		r.table.add(what, table.Median(ratios), times, fmt.Sprintf("%s a record against %s; rounds: %s",
			withUnit(table.Median(our), microseconds), withUnit(table.Median(their), microseconds),
			table.Range(ratios)))
	}
	compare("processor time of the first base, against a scheduled backup", func(c cpuCosts) float64 { return c.copy })
	compare("processor time to restore a base with the full check, against a backup",
		func(c cpuCosts) float64 { return c.restore })
	compare("processor time of a start until the key filter is built, against the baseline",
		func(c cpuCosts) float64 { return c.filter })
	compare("the same until the records are checked too", func(c cpuCosts) float64 { return c.checked })
	return nil
}

// copyMethod says how a build copies its state.
type copyMethod struct {
	onced           string
	flag            string // takes the directory of the copy
	checked, copied string // what the node logs
}

// measureCosts starts a node without a copy and with one, and restores that copy.
func (r *runner) measureCosts(ctx context.Context, b *bulkState, how copyMethod) (cost cpuCosts, err error) {
	plain, err := r.cpuUntilLogged(ctx, b, how.onced, nil, filterBuilt, how.checked)
	if err != nil {
		return cost, err
	}
	source := filepath.Join(r.Dir, "copy")
	defer os.RemoveAll(source)
	copied, err := r.cpuUntilLogged(ctx, b, how.onced, []string{how.flag, source}, how.checked, how.copied)
	if err != nil {
		return cost, err
	}
	if backups, _ := filepath.Glob(filepath.Join(source, "*.onced")); len(backups) > 0 {
		source = backups[0]
	}
	c, restore, err := r.restoreNode(ctx, how.onced, source)
	if err != nil {
		return cost, err
	}
	if err := c.Start(ctx, c.Members[0]); err != nil {
		return cost, err
	}
	cost = cpuCosts{filter: plain[0], checked: plain[1], copy: copied[1] - plain[1], restore: restore.Seconds()}
	return cost, errors.Join(c.checkRecordCount(ctx, b.records()), r.removeCluster(c))
}

// cpuUntilLogged starts a node without callers. It returns the seconds of processor time that
// the node had used when it had logged the first message, the first two, and so on.
func (r *runner) cpuUntilLogged(
	ctx context.Context, b *bulkState, onced string, flags []string, messages ...string,
) (used []float64, err error) {
	c, err := r.planClusterWithState(b, onced, 1, flags...)
	if err != nil {
		return nil, err
	}
	n := c.Members[0]
	if err := c.Begin(n); err != nil {
		return nil, err
	}
	for _, message := range messages {
		if _, err := awaitLogged(ctx, n, message); err != nil {
			return nil, err
		}
		processor, err := host.TreeCPU([]int{n.Pid()})
		if err != nil {
			return nil, err
		}
		used = append(used, processor.Seconds())
	}
	return used, r.removeCluster(c)
}

// restoreNode returns a node, not yet started, that a binary has restored from a backup or an archive,
// and the processor time of that.
func (r *runner) restoreNode(ctx context.Context, onced, source string) (*cluster, time.Duration, error) {
	c, err := r.planCluster(1)
	if err != nil {
		return nil, 0, err
	}
	c.useBinary(onced)
	n := c.Members[0]
	restore := exec.CommandContext(ctx, onced, "backup", "restore", source,
		"--data-dir", n.Data, "--node-id", n.ID, "--peer-advertise", n.Peer)
	if out, err := restore.CombinedOutput(); err != nil {
		return nil, 0, fmt.Errorf("the restore of %s: %w\n%s", source, err, out)
	}
	return c, restore.ProcessState.UserTime() + restore.ProcessState.SystemTime(), nil
}
