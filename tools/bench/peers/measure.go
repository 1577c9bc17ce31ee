package peers

import (
	"context"
	"fmt"
	"time"

	"github.com/onced/onced/tools/bench/host"
)

// figure is the result of one measurement. Processor times are in microseconds per
// operation.
type figure struct {
	Part         string  `json:"part"`
	System       string  `json:"system"`
	Work         work    `json:"work"`
	Clients      int     `json:"clients"`
	Round        int     `json:"round"`
	OpsPerSecond float64 `json:"opsPerSecond"`
	P50          float64 `json:"p50Ms"`
	P99          float64 `json:"p99Ms"`
	ServerCPU    float64 `json:"serverCpuUs"`
	ClientCPU    float64 `json:"clientCpuUs"`
	// OtherCPU is the fraction of all cores that neither the system nor its clients
	// used: kernel threads, the idle systems, and other programs.
	OtherCPU float64 `json:"otherCpu"`
	// Flushes of the device per operation; negative if it does not count them.
	Flushes float64          `json:"flushes"`
	Errors  map[string]int64 `json:"errors,omitempty"`
}

func (f figure) row() row { return row{f.System, f.Work, f.Clients} }

// sample has the machine's counters at one moment.
type sample struct {
	at           time.Time
	server, busy time.Duration
	flushes      uint64
}

// meter takes a sample at the start and at the end of the measurement.
type meter struct {
	pids    []int
	disk    *host.Device // nil: it does not count flushes
	samples []sample
}

func (m *meter) mark() error {
	s, err := m.sample()
	m.samples = append(m.samples, s)
	return err
}

func (m *meter) sample() (s sample, err error) {
	s.at = time.Now()
	if s.server, err = host.TreeCPU(m.pids); err != nil {
		return s, err
	}
	if s.busy, err = host.Busy(); err != nil {
		return s, err
	}
	if m.disk != nil {
		s.flushes, err = m.disk.Flushes()
	}
	return s, err
}

// measure runs one workload on a system.
func measure(ctx context.Context, s system, w work, clients int, t timing, disk *host.Device, cores int) (figure, error) {
	m := &meter{pids: s.pids(), disk: disk}
	got, err := s.run(ctx, job{timing: t, work: w, callers: clients, mark: m.mark})
	if err != nil {
		return figure{}, err
	}
	if got.Operations == 0 {
		return figure{}, fmt.Errorf("not one operation, errors: %v", got.Errors)
	}
	f := figure{
		Work: w, Clients: clients, OpsPerSecond: got.OpsPerSecond, P50: got.LatencyMs.P50, P99: got.LatencyMs.P99,
		ClientCPU: got.ClientCpuUs, Flushes: -1, Errors: got.Errors,
	}
	return f, m.fill(&f, float64(got.Operations), cores)
}

// fill sets the fields of f that follow from the two samples.
func (m *meter) fill(f *figure, operations float64, cores int) error {
	from, to := m.samples[0], m.samples[1]
	if to.server < from.server {
		return fmt.Errorf("processor time went from %v to %v", from.server, to.server)
	}
	f.ServerCPU = (to.server - from.server).Seconds() * 1e6 / operations
	known := (f.ServerCPU + f.ClientCPU) * operations / 1e6
	f.OtherCPU = max(0, (to.busy-from.busy).Seconds()-known) / to.at.Sub(from.at).Seconds() / float64(cores)
	if m.disk != nil {
		f.Flushes = float64(to.flushes-from.flushes) / operations
	}
	return nil
}

// timing is the duration of one measurement.
type timing struct{ warmup, measured time.Duration }
