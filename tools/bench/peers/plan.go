package peers

import (
	"maps"
	"slices"
	"strings"
)

// The names of the systems, as in --systems.
const (
	nameOnced    = "onced"
	nameEtcd     = "etcd"
	nameReplicas = "valkey-replicas"
	nameValkey   = "valkey"
	namePostgres = "postgres"
	nameOncedTLS = "onced-tls"
	nameEtcdTLS  = "etcd-tls"
	nameGateway  = "gateway"
	nameNginx    = "nginx"

	nameGoTLS      = "go-tls"
	namePython     = "python"
	nameTypeScript = "typescript"

	namePythonPowertools = "python-powertools"
	namePythonRedis      = "python-redis"
	nameNodePowertools   = "typescript-powertools"
	nameFastAPI          = "fastapi"
	nameFastAPIRedis     = "fastapi-redis"
	nameExpress          = "express"
	nameExpressRedis     = "express-redis"
)

// systemNames is in the order in which the systems start. From namePythonPowertools on, they first
// install something.
var systemNames = []string{
	nameOnced, nameEtcd, nameValkey, nameReplicas, namePostgres, nameOncedTLS, nameEtcdTLS,
	nameGateway, nameNginx, nameGoTLS, namePython, nameTypeScript,
	namePythonPowertools, namePythonRedis, nameNodePowertools,
	nameFastAPI, nameFastAPIRedis, nameExpress, nameExpressRedis,
}

// storeOf returns the system that keeps the keys of the named one. That may be the same.
// The twin of a client or a gateway calls this build's cluster, so that a pair differs in one thing only.
func storeOf(name string) string {
	switch strings.TrimSuffix(name, twinSuffix) {
	case nameGateway, namePython, nameTypeScript, nameFastAPI, nameExpress:
		return nameOnced
	case nameGoTLS:
		return nameOncedTLS
	case namePythonPowertools, namePythonRedis, nameNodePowertools, nameFastAPIRedis, nameExpressRedis:
		return nameValkey
	}
	return name
}

// newSystems returns all systems by name, and their twins if there is another build. root is the
// repository's folder.
func newSystems(root string, bin binaries, args []string) map[string]system {
	systems := newServers(bin, args)
	maps.Copy(systems, newClientsOf(systems, root, root, bin.onced))
	if bin.against == "" {
		return systems
	}
	twins := newServers(binaries{onced: bin.against}, args)
	maps.Copy(twins, newClientsOf(systems, root, SourceTreeOf(bin.against, root), bin.against))
	for name, twin := range twins {
		systems[name+twinSuffix] = twin
	}
	return systems
}

// newServers returns the systems that need no other.
func newServers(bin binaries, args []string) map[string]system {
	return map[string]system{
		nameOnced:    &onced{bin: bin.onced, args: args},
		nameOncedTLS: &onced{bin: bin.onced, args: args, secure: true},
		nameEtcd:     &etcd{bin: bin.etcd},
		nameEtcdTLS:  &etcd{bin: bin.etcd, secure: true},
		nameValkey:   &valkey{bin: bin.valkey},
		nameReplicas: &valkey{bin: bin.valkey, replicas: 2},
		namePostgres: &postgres{},
		nameNginx:    &nginx{},
	}
}

// newClientsOf returns the systems that keep their keys in one of the servers. clients is the
// tree with onced's clients.
func newClientsOf(servers map[string]system, root, clients, gatewayBin string) map[string]system {
	cluster, store := servers[nameOnced].(*onced), servers[nameValkey].(*valkey)
	in := func(kind toolchain, name, guard, settings string) clientProgram {
		return clientProgram{
			name:     name,
			settings: settings,
			kind:     kind,
			guard:    guard,
			root:     root,
			clients:  clients,
			cluster:  cluster,
			store:    store,
		}
	}

	goTLS := in(golang, nameGoTLS, byOnced, "`client.Do` in a process of its own, with TLS and a token")
	goTLS.cluster = servers[nameOncedTLS].(*onced)

	return map[string]system{
		nameGateway:          &gateway{bin: gatewayBin, cluster: cluster},
		nameGoTLS:            &languageClient{goTLS},
		namePython:           &languageClient{in(python, namePython, byOnced, "one process; `Onced` for one caller or threads, else `AsyncOnced`")},
		nameTypeScript:       &languageClient{in(node, nameTypeScript, byOnced, "one process of Node.js; four times the warm-up, for its compiler")},
		namePythonPowertools: &languageClient{in(python, namePythonPowertools, byPowertools, "`idempotent_function` on Valkey")},
		namePythonRedis:      &languageClient{in(python, namePythonRedis, byRedis, "redis-py with asyncio on Valkey: `SET NX`, then `SET`")},
		nameNodePowertools:   &languageClient{in(node, nameNodePowertools, byPowertools, "`makeIdempotent` on Valkey")},
		nameFastAPI:          &webService{clientProgram: in(python, nameFastAPI, byOnced, "uvicorn, `onced.asgi`")},
		nameFastAPIRedis:     &webService{clientProgram: in(python, nameFastAPIRedis, byRedis, "uvicorn, a Redis middleware on Valkey that compares the body")},
		nameExpress:          &webService{clientProgram: in(node, nameExpress, byOnced, "`onced/express`")},
		nameExpressRedis:     &webService{clientProgram: in(node, nameExpressRedis, byRedis, "a Redis middleware on Valkey that compares the body")},
	}
}

// planStep is a workload that several systems run in short turns.
type planStep struct {
	part    string // as in --only, and the name of a block in the document
	clients int
	turns   []systemWork
}

type systemWork struct {
	system string
	work   workload
}

// plan is what one round of each part measures.
type plan []planStep

var peersPlan = plan{
	{"guard", 1, []systemWork{{nameOnced, guard}, {nameEtcd, guard}, {nameReplicas, guard}, {nameValkey, guard}, {namePostgres, guard}}},
	{"guard", 64, []systemWork{{nameEtcd, guard}, {nameOnced, guard}, {nameReplicas, guardBatched}, {nameReplicas, guard}, {nameValkey, guardBatched}, {nameValkey, guard}, {namePostgres, guard}}},
	{"guard", 256, []systemWork{{nameEtcd, guard}, {nameOnced, guard}, {nameReplicas, guardBatched}, {nameReplicas, guard}, {nameValkey, guardBatched}, {nameValkey, guard}}},
	{"languages", 1, []systemWork{{namePython, guard}, {namePythonPowertools, guard}, {nameTypeScript, guard}, {nameNodePowertools, guard}}},
	{"languages", 16, []systemWork{{namePython, guardThreads}, {namePythonPowertools, guardThreads}}},
	{"languages", 64, []systemWork{{namePython, guard}, {namePythonRedis, guard}, {nameTypeScript, guard}, {nameNodePowertools, guard}}},
	{"languages", 64, []systemWork{{nameTypeScript, replay}, {nameNodePowertools, replay}}},
	{"languages", 32, []systemWork{{nameFastAPI, firstRequest}, {nameFastAPIRedis, firstRequest}, {nameExpress, firstRequest}, {nameExpressRedis, firstRequest}}},
	{"gateway", 1, []systemWork{{nameGateway, firstRequest}, {nameGateway, replay}, {nameNginx, firstRequest}}},
	{"gateway", 64, []systemWork{{nameGateway, firstRequest}, {nameGateway, replay}, {nameNginx, firstRequest}}},
	{"apart", 64, []systemWork{{nameOnced, guardSeparateClients}, {nameEtcd, guardSeparateClients}}},
	{"apart", 64, []systemWork{{nameOncedTLS, guardSeparateClients}, {nameEtcdTLS, guardSeparateClients}}},
	{"apart", 256, []systemWork{{nameOnced, guardUnbatched}, {nameEtcd, guard}}},
	{"tls", 1, []systemWork{{nameGoTLS, guard}}},
	{"tls", 64, []systemWork{{nameOncedTLS, guard}, {nameEtcdTLS, guard}, {nameOnced, guard}, {nameEtcd, guard}, {nameGoTLS, guard}}},
	{"tls", 64, []systemWork{{nameOncedTLS, replay}, {nameOnced, replay}}},
}

// Parts returns the parts of the plan, in its order.
func Parts() (names []string) {
	for _, s := range peersPlan {
		names = append(names, s.part)
	}
	return slices.Compact(names)
}

// turnsOf returns the turns of the given systems. Each round starts with another one,
// so that being the first is no advantage.
func (s planStep) turnsOf(systems []string, round int) []systemWork {
	var turns []systemWork
	for _, t := range s.turns {
		if slices.Contains(systems, t.system) {
			turns = append(turns, t)
		}
	}
	if len(turns) == 0 {
		return nil
	}
	first := round % len(turns)
	return append(slices.Clone(turns[first:]), turns[:first]...)
}
