package peers

import "fmt"

// row names a measurement of the plan.
type row struct {
	system  string
	work    workload
	clients int
}

func (r row) String() string { return fmt.Sprintf("%s, %s at %d callers", r.system, r.work, r.clients) }

// roundResults has the figures of one round.
type roundResults map[row]measurement

// ratioSpec compares two figures of the same round.
type ratioSpec struct {
	part, what string
	of         func(measurement) float64
	ours, peer row
}

func rateOf(f measurement) float64      { return f.OpsPerSecond }
func latencyOf(f measurement) float64   { return f.P50 }
func serverCPU(f measurement) float64   { return f.ServerCPU }
func clientCPU(f measurement) float64   { return f.ClientCPU }
func clientBytes(f measurement) float64 { return f.ClientBytes }

var ratios = []ratioSpec{
	{"guard", "rate, one caller, against etcd", rateOf, row{nameOnced, guard, 1}, row{nameEtcd, guard, 1}},
	{"guard", "rate, one caller, against Valkey with two replicas", rateOf, row{nameOnced, guard, 1}, row{nameReplicas, guard, 1}},
	{"guard", "rate, one caller, against one Valkey node", rateOf, row{nameOnced, guard, 1}, row{nameValkey, guard, 1}},
	{"guard", "rate, one caller, against PostgreSQL", rateOf, row{nameOnced, guard, 1}, row{namePostgres, guard, 1}},
	{"guard", "rate, 64 callers, against etcd", rateOf, row{nameOnced, guard, 64}, row{nameEtcd, guard, 64}},
	{"guard", "rate, 64 callers, against Valkey with two replicas", rateOf, row{nameOnced, guard, 64}, row{nameReplicas, guard, 64}},
	{"guard", "rate, 64 callers, against Valkey with two replicas, joined", rateOf, row{nameOnced, guard, 64}, row{nameReplicas, guardBatched, 64}},
	{"guard", "rate, 64 callers, against one Valkey node", rateOf, row{nameOnced, guard, 64}, row{nameValkey, guard, 64}},
	{"guard", "rate, 64 callers, against one Valkey node, joined", rateOf, row{nameOnced, guard, 64}, row{nameValkey, guardBatched, 64}},
	{"guard", "rate, 64 callers, against PostgreSQL", rateOf, row{nameOnced, guard, 64}, row{namePostgres, guard, 64}},
	{"guard", "rate, 256 callers, against etcd", rateOf, row{nameOnced, guard, 256}, row{nameEtcd, guard, 256}},
	{"guard", "rate, 256 callers, against Valkey with two replicas", rateOf, row{nameOnced, guard, 256}, row{nameReplicas, guard, 256}},
	{"guard", "rate, 256 callers, against Valkey with two replicas, joined", rateOf, row{nameOnced, guard, 256}, row{nameReplicas, guardBatched, 256}},
	{"guard", "rate, 256 callers, against one Valkey node", rateOf, row{nameOnced, guard, 256}, row{nameValkey, guard, 256}},
	{"guard", "rate, 256 callers, against one Valkey node, joined", rateOf, row{nameOnced, guard, 256}, row{nameValkey, guardBatched, 256}},
	{"languages", "TypeScript's CPU, 64 callers, against Powertools", clientCPU, row{nameTypeScript, guard, 64}, row{nameNodePowertools, guard, 64}},
	{"languages", "TypeScript's CPU for a replay, against Powertools", clientCPU, row{nameTypeScript, replay, 64}, row{nameNodePowertools, replay, 64}},
	{"languages", "TypeScript's CPU, one caller, against Powertools", clientCPU, row{nameTypeScript, guard, 1}, row{nameNodePowertools, guard, 1}},
	{"languages", "Python's CPU, one thread, against Powertools", clientCPU, row{namePython, guard, 1}, row{namePythonPowertools, guard, 1}},
	{"languages", "Python's CPU, 16 threads, against Powertools", clientCPU, row{namePython, guardThreads, 16}, row{namePythonPowertools, guardThreads, 16}},
	{"languages", "asyncio's CPU, 64 callers, against redis-py", clientCPU, row{namePython, guard, 64}, row{namePythonRedis, guard, 64}},
	{"languages", "Express's CPU, against a Redis middleware", serverCPU, row{nameExpress, firstRequest, 32}, row{nameExpressRedis, firstRequest, 32}},
	{"languages", "FastAPI's CPU, against a Redis middleware", serverCPU, row{nameFastAPI, firstRequest, 32}, row{nameFastAPIRedis, firstRequest, 32}},
	{"gateway", "gateway's CPU for a first request, against nginx", serverCPU, row{nameGateway, firstRequest, 64}, row{nameNginx, firstRequest, 64}},
	{"gateway", "gateway's CPU for a replay, against nginx", serverCPU, row{nameGateway, replay, 64}, row{nameNginx, firstRequest, 64}},
	{"apart", "operations a second, against etcd", rateOf, row{nameOnced, guardSeparateClients, 64}, row{nameEtcd, guardSeparateClients, 64}},
	{"apart", "operations a second, against etcd with TLS", rateOf, row{nameOncedTLS, guardSeparateClients, 64}, row{nameEtcdTLS, guardSeparateClients, 64}},
	{"apart", "256 callers without batches, against etcd", rateOf, row{nameOnced, guardUnbatched, 256}, row{nameEtcd, guard, 256}},
	{"tls", "operations a second, against etcd, both without TLS", rateOf, row{nameOnced, guard, 64}, row{nameEtcd, guard, 64}},
	{"tls", "operations a second, against etcd with TLS", rateOf, row{nameOncedTLS, guard, 64}, row{nameEtcdTLS, guard, 64}},
	{"tls", "server CPU of an operation, against no TLS and no token", serverCPU, row{nameOncedTLS, guard, 64}, row{nameOnced, guard, 64}},
	{"tls", "server CPU of a replay, against no TLS and no token", serverCPU, row{nameOncedTLS, replay, 64}, row{nameOnced, replay, 64}},
}

// values returns the ratio of each round that has measured it. A round in which
// calls of the peer failed or hung would flatter onced, and is left out.
func (s ratioSpec) values(rounds []roundResults) (values []float64) {
	for _, r := range rounds {
		if ours, peer := s.of(r[s.ours]), s.of(r[s.peer]); ours > 0 && peer > 0 && len(r[s.peer].Errors) == 0 {
			values = append(values, ours/peer)
		}
	}
	return values
}
