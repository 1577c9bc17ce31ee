package peers

import (
	"context"
	"fmt"
	"time"

	"github.com/onced/onced/tools/bench/host"
	"github.com/onced/onced/tools/bench/table"
)

// measurement is the result of a row in one round. Processor times are in microseconds per operation.
type measurement struct {
	Part         string   `json:"part"`
	System       string   `json:"system"`
	Work         workload `json:"work"`
	Clients      int      `json:"clients"`
	Round        int      `json:"round"`
	OpsPerSecond float64  `json:"opsPerSecond"`
	P50          float64  `json:"p50Ms"`
	P99          float64  `json:"p99Ms"`
	ServerCPU    float64  `json:"serverCpuUs"`
	ClientCPU    float64  `json:"clientCpuUs"`
	ClientBytes  float64  `json:"clientBytes,omitempty"` // allocated for an operation; only from a Go program
	// OtherCPU is the fraction of all cores that neither the system nor its clients
	// used: kernel threads, the idle systems, and other programs.
	OtherCPU float64 `json:"otherCpu"`
	// Flushes of the device per operation; negative if it does not count them.
	Flushes float64          `json:"flushes"`
	Errors  map[string]int64 `json:"errors,omitempty"`
}

func (m measurement) row() row { return row{m.System, m.Work, m.Clients} }

// machineCounters are those of the machine at one moment, or their growth.
type machineCounters struct {
	wall, server, busy time.Duration
	flushes            uint64
}

func (c *machineCounters) addGrowth(from, to machineCounters) {
	c.wall += to.wall - from.wall
	c.server += to.server - from.server
	c.busy += to.busy - from.busy
	c.flushes += to.flushes - from.flushes
}

var processStart = time.Now()

// rowMeter adds up the turns of one row in a round.
type rowMeter struct {
	row     row
	system  system
	store   system       // that keeps the keys of system; it may be the same
	disk    *host.Device // nil: it does not count flushes
	callers callers      // nil until it has warmed up

	calls callStats
	used  machineCounters
}

// warmUp connects the callers, and gives them a turn of which only the errors count.
func (m *rowMeter) warmUp(ctx context.Context, length time.Duration) (warm callStats, err error) {
	connected, err := m.system.connect(ctx, callerJob{work: m.row.work, callers: m.row.clients})
	if err != nil {
		return warm, err
	}
	m.callers = connected
	if compiled, ok := m.system.(jitCompiled); ok {
		length *= compiled.nextWarmupFactor()
	}
	if warm, err = m.callers.callFor(ctx, length); err != nil {
		return warm, err
	}
	m.calls.addErrorsOf(warm)
	return warm, m.awaitBackgroundWork(length)
}

// measureTurn gives the callers one turn. The work that it leaves to the system counts towards that
// system's processor time, and must not slow down the next turn.
func (m *rowMeter) measureTurn(ctx context.Context, length time.Duration) error {
	from, err := m.readCounters()
	if err != nil {
		return err
	}
	done, err := m.callers.callFor(ctx, length)
	if err != nil {
		return err
	}
	if err := m.awaitBackgroundWork(length); err != nil {
		return err
	}
	to, err := m.readCounters()
	if err != nil {
		return err
	}
	if to.server < from.server {
		return fmt.Errorf("processor time went from %v to %v", from.server, to.server)
	}
	m.calls.add(done)
	m.used.addGrowth(from, to)
	return nil
}

func (m *rowMeter) awaitBackgroundWork(limit time.Duration) error {
	return host.AwaitIdle(m.store.pids(), limit)
}

func (m *rowMeter) readCounters() (c machineCounters, err error) {
	c.wall = time.Since(processStart)
	if c.server, err = host.TreeCPU(m.system.pids()); err != nil {
		return c, err
	}
	if c.busy, err = host.MachineCPU(); err != nil {
		return c, err
	}
	if m.disk != nil {
		c.flushes, err = m.disk.Flushes()
	}
	return c, err
}

// verify checks what the calls have left in the system.
func (m *rowMeter) verify(ctx context.Context) error {
	if len(m.calls.LatenciesMs) == 0 {
		return fmt.Errorf("not one operation, errors: %v", m.calls.Errors)
	}
	return m.callers.verify(ctx)
}

func (m *rowMeter) result(cores int) measurement {
	operations := float64(len(m.calls.LatenciesMs))
	other := m.used.busy.Seconds() - m.used.server.Seconds() - m.calls.CPUSeconds
	f := measurement{
		System: m.row.system, Work: m.row.work, Clients: m.row.clients,
		OpsPerSecond: operations / m.calls.Seconds,
		P50:          table.Median(m.calls.LatenciesMs),
		P99:          table.Quantile(m.calls.LatenciesMs, 0.99),
		ServerCPU:    m.used.server.Seconds() * 1e6 / operations,
		ClientCPU:    m.calls.CPUSeconds * 1e6 / operations,
		ClientBytes:  m.calls.AllocatedBytes / operations,
		OtherCPU:     max(0, other) / m.used.wall.Seconds() / float64(cores),
		Flushes:      -1,
		Errors:       m.calls.Errors,
	}
	if m.disk != nil {
		f.Flushes = float64(m.used.flushes) / operations
	}
	return f
}

// measureRows connects the callers of the meters, alternates between them, and returns their figures.
func measureRows(ctx context.Context, meters []*rowMeter, t roundTiming, cores int) (figures []measurement, err error) {
	defer func() {
		for _, m := range meters {
			if m.callers != nil {
				m.callers.disconnect()
			}
		}
	}()
	if err := measureAlternately(ctx, meters, t); err != nil {
		return nil, err
	}
	for _, m := range meters {
		if err := m.verify(ctx); err != nil {
			return nil, fmt.Errorf("%s: %w", m.row, err)
		}
		figures = append(figures, m.result(cores))
	}
	return figures, nil
}
