package peers

import (
	"reflect"
	"testing"
	"time"

	"github.com/onced/onced/tools/bench/host"
)

func TestRowMeterSumsTurnsIntoOneMeasurement(t *testing.T) {
	m := &rowMeter{disk: &host.Device{}}
	for range 2 {
		m.calls.add(callStats{Seconds: 1, CPUSeconds: 0.25, AllocatedBytes: 500, LatenciesMs: make([]float64, 50)})
		m.used.addGrowth(machineCounters{10 * time.Second, 3 * time.Second, 7 * time.Second, 100},
			machineCounters{11 * time.Second, 3500 * time.Millisecond, 8500 * time.Millisecond, 125})
	}
	want := measurement{OpsPerSecond: 50, ServerCPU: 10000, ClientCPU: 5000, ClientBytes: 10, Flushes: 0.5, OtherCPU: 0.375}
	if got := m.result(2); !reflect.DeepEqual(got, want) {
		t.Errorf("result of two turns = %+v, want %+v", got, want)
	}
}
