package distance

import (
	"context"
	"errors"
	"math"
	"runtime"
	"time"

	"github.com/onced/onced/tools/bench/host"
	"github.com/onced/onced/tools/bench/peers"
)

// warmupRatePerClient is in operations a second. A client of onced adds a connection only after many calls
// that waited, so at the usual rate of many clients it would still be doing that in the rounds.
const warmupRatePerClient = 4.0 * usualRate / manyClients

// meter has the clients of one system in a scenario, and collects its figures.
type meter struct {
	scenario    scenario
	system      *peers.DistantSystem
	first       peers.RaftStatus // when the clients were connected
	clients     []peers.Operation
	disconnects []func()
	figures     systemFigures
}

func (m *meter) connectAndWarmUp(ctx context.Context, warmup time.Duration) (err error) {
	if m.first, err = m.system.Status(ctx); err != nil {
		return err
	}
	endpoints := []string{m.first.Leader}
	if m.scenario.atFollowers {
		endpoints = m.first.Followers
	}
	if len(endpoints) == 0 {
		return errors.New("no follower runs")
	}

	for i := range m.scenario.clients {
		client, disconnect, err := m.system.Connect(endpoints[i%len(endpoints)])
		if err != nil {
			return err
		}
		m.clients, m.disconnects = append(m.clients, client), append(m.disconnects, disconnect)
	}

	rate := max(m.scenario.perSecond, warmupRatePerClient*float64(m.scenario.clients))
	arrivals := m.scenario.drawArrivals(math.MaxUint64, rate, warmup, 0)
	_, err = m.scenario.playArrivals(ctx, m.clients, arrivals)
	return err
}

func (m *meter) disconnect() {
	for _, disconnect := range m.disconnects {
		disconnect()
	}
}

// measureTurn plays the arrivals, and adds their figures.
func (m *meter) measureTurn(ctx context.Context, arrivals []arrival) error {
	statusBefore, err := m.system.Status(ctx)
	if err != nil {
		return err
	}
	before, err := m.readClocks()
	if err != nil {
		return err
	}

	latencies, err := m.scenario.playArrivals(ctx, m.clients, arrivals)
	if err != nil {
		return err
	}

	after, err := m.readClocks()
	if err != nil {
		return err
	}
	status, err := m.system.Status(ctx)
	if err != nil {
		return err
	}

	// The term also shows a leader that was replaced and then elected again.
	m.figures.leaderChanged = status.Term != m.first.Term
	m.figures.turns = append(m.figures.turns, turn{
		latencies:    latencies,
		entries:      float64(status.AppliedIndex) - float64(statusBefore.AppliedIndex),
		nodesCPU:     after.nodes - before.nodes,
		machineCPU:   after.machine - before.machine,
		availableCPU: after.wall.Sub(before.wall) * time.Duration(runtime.NumCPU()),
	})
	return host.AwaitIdle(m.system.Pids, time.Second)
}

// clocks are the time, and the processor time that was used until then.
type clocks struct {
	wall           time.Time
	nodes, machine time.Duration
}

func (m *meter) readClocks() (clocks, error) {
	nodes, nodesErr := host.ExactCPU(m.system.Pids)
	machine, machineErr := host.MachineCPU()
	return clocks{time.Now(), nodes, machine}, errors.Join(nodesErr, machineErr)
}
