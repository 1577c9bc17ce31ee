package server

import (
	"net"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/httpapi/plainhttp"
	"github.com/onced/onced/internal/admission"
)

// listenConfigWithoutKeepAlive turns off keep-alive and multipath TCP, which would cost time for
// connections that may never be admitted. The server turns keep-alive on for those that are.
func listenConfigWithoutKeepAlive() net.ListenConfig {
	config := net.ListenConfig{KeepAlive: -1}
	config.SetMultipathTCP(false)
	return config
}

// registerAdmissionMetrics adds the metrics that show a crowded node.
func registerAdmissionMetrics(registry *prometheus.Registry, meter *admission.Meter, server *plainhttp.Server) {
	registry.MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "onced_processor_wait_seconds",
			Help: "Time that work has waited for a processor, for each response of about the last half second. " +
				"It is 0 unless the node is crowded.",
		}, func() float64 {
			if load := meter.Read(); load.Crowded() {
				return load.Wait.Seconds()
			}
			return 0
		}),

		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "onced_connections_waiting",
			Help: "New connections to the API that the node has not admitted yet.",
		}, func() float64 {
			waiting, _ := server.Admission()
			return float64(waiting)
		}),

		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "onced_connections_dropped_total",
			Help: "New connections to the API that ended before the node admitted them.",
		}, func() float64 {
			_, dropped := server.Admission()
			return float64(dropped)
		}),
	)
}
