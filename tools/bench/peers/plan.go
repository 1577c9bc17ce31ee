package peers

import (
	"slices"
	"strings"
)

// The names of the systems, as in --systems.
const (
	nameOnced     = "onced"
	nameEtcd      = "etcd"
	nameReplicas  = "valkey-replicas"
	nameValkey    = "valkey"
	namePostgres  = "postgres"
	nameOncedTLS  = "onced-tls"
	nameEncrypted = "onced-encrypted"
	nameEtcdTLS   = "etcd-tls"
	nameGateway   = "gateway"
	nameNginx     = "nginx"

	nameGo         = "go"
	nameGoTLS      = "go-tls"
	namePython     = "python"
	nameTypeScript = "typescript"

	nameJava             = "java"
	namePythonPowertools = "python-powertools"
	namePythonRedis      = "python-redis"
	nameNodePowertools   = "typescript-powertools"
	nameFastAPI          = "fastapi"
	nameFastAPIRedis     = "fastapi-redis"
	nameExpress          = "express"
	nameExpressRedis     = "express-redis"
)

// systemNames is in the order in which the systems start. From nameJava on, they first
// build or install something.
var systemNames = []string{
	nameOnced, nameEtcd, nameValkey, nameReplicas, namePostgres, nameOncedTLS, nameEncrypted, nameEtcdTLS, nameGateway, nameNginx, nameGo, nameGoTLS, namePython, nameTypeScript,
	nameJava, namePythonPowertools, namePythonRedis, nameNodePowertools, nameFastAPI, nameFastAPIRedis, nameExpress, nameExpressRedis,
}

// storeOf returns the system that keeps the keys of the named one. That may be the same.
func storeOf(name string) string {
	if ours, twin := strings.CutSuffix(name, twinSuffix); twin {
		return storeOf(ours) + twinSuffix
	}
	switch name {
	case nameGateway, nameGo, nameJava, namePython, nameTypeScript, nameFastAPI, nameExpress:
		return nameOnced
	case nameGoTLS:
		return nameOncedTLS
	case namePythonPowertools, namePythonRedis, nameNodePowertools, nameFastAPIRedis, nameExpressRedis:
		return nameValkey
	}
	return name
}

// newSystems returns all systems by name. root is the repository's folder, and clients that of
// the tree whose clients call onced.
func newSystems(root, clients string, bin binaries, args []string) map[string]system {
	cluster, store := &onced{bin: bin.onced, args: args}, &valkey{bin: bin.valkey}
	in := func(kind toolchain, name, guard, settings string) script {
		return script{name: name, settings: settings, kind: kind, guard: guard, root: root, clients: clients, cluster: cluster, store: store}
	}
	secure := &onced{bin: bin.onced, args: args, secure: true}
	goTLS := in(golang, nameGoTLS, byOnced, "`client.Do` in a process of its own, with TLS and a token")
	goTLS.cluster = secure
	return map[string]system{
		nameOnced:     cluster,
		nameEtcd:      &etcd{bin: bin.etcd},
		nameValkey:    store,
		nameReplicas:  &valkey{bin: bin.valkey, replicas: 2},
		namePostgres:  &postgres{},
		nameOncedTLS:  secure,
		nameEtcdTLS:   &etcd{bin: bin.etcd, secure: true},
		nameGateway:   &gateway{cluster: cluster},
		nameNginx:     &nginx{},
		nameEncrypted: &onced{bin: bin.onced, args: args, encrypted: true},

		nameGo:               &language{in(golang, nameGo, byOnced, "`client.Do` in a process of its own")},
		nameGoTLS:            &language{goTLS},
		nameJava:             &jvm{language: language{in(java, nameJava, byOnced, "one JVM for all rounds, a thread for each caller; 100 times the first warm-up, for its compiler")}},
		namePython:           &language{in(python, namePython, byOnced, "one process; `Onced` for one caller or threads, else `AsyncOnced`")},
		nameTypeScript:       &language{in(node, nameTypeScript, byOnced, "one process of Node.js; four times the warm-up, for its compiler")},
		namePythonPowertools: &language{in(python, namePythonPowertools, byPowertools, "`idempotent_function` on Valkey")},
		namePythonRedis:      &language{in(python, namePythonRedis, byRedis, "redis-py with asyncio on Valkey: `SET NX`, then `SET`")},
		nameNodePowertools:   &language{in(node, nameNodePowertools, byPowertools, "`makeIdempotent` on Valkey")},
		nameFastAPI:          &webService{script: in(python, nameFastAPI, byOnced, "uvicorn, `onced.asgi`")},
		nameFastAPIRedis:     &webService{script: in(python, nameFastAPIRedis, byRedis, "uvicorn, a Redis middleware on Valkey that compares the body")},
		nameExpress:          &webService{script: in(node, nameExpress, byOnced, "`onced/express`")},
		nameExpressRedis:     &webService{script: in(node, nameExpressRedis, byRedis, "a Redis middleware on Valkey that compares the body")},
	}
}

// step is a workload that several systems run in turn, so that figures that are
// compared were measured within seconds of each other.
type step struct {
	part    string // as in --only, and the name of a block in the document
	clients int
	turns   []turn
}

type turn struct {
	system string
	work   work
}

// plan is what one round of each part measures.
type plan []step

var besidePeers = plan{
	{"guard", 1, []turn{{nameOnced, guard}, {nameEtcd, guard}, {nameReplicas, guard}, {nameValkey, guard}, {namePostgres, guard}}},
	{"guard", 64, []turn{{nameEtcd, guard}, {nameOnced, guard}, {nameReplicas, guardJoined}, {nameReplicas, guard}, {nameValkey, guardJoined}, {nameValkey, guard}, {namePostgres, guard}}},
	{"guard", 256, []turn{{nameEtcd, guard}, {nameOnced, guard}, {nameReplicas, guardJoined}, {nameReplicas, guard}, {nameValkey, guardJoined}, {nameValkey, guard}}},
	{"languages", 1, []turn{{namePython, guard}, {namePythonPowertools, guard}, {nameTypeScript, guard}, {nameNodePowertools, guard}}},
	{"languages", 16, []turn{{namePython, guardThreads}, {namePythonPowertools, guardThreads}}},
	{"languages", 64, []turn{{namePython, guard}, {namePythonRedis, guard}, {nameTypeScript, guard}, {nameNodePowertools, guard}}},
	{"languages", 64, []turn{{nameTypeScript, replay}, {nameNodePowertools, replay}}},
	{"languages", 32, []turn{{nameFastAPI, firstRequest}, {nameFastAPIRedis, firstRequest}, {nameExpress, firstRequest}, {nameExpressRedis, firstRequest}}},
	{"java", 64, []turn{{nameJava, guard}, {nameGo, guard}}},
	{"replay", 64, []turn{{nameOnced, replay}, {nameEtcd, replay}, {nameValkey, replayJoined}, {nameValkey, replay}}},
	{"gateway", 1, []turn{{nameGateway, firstRequest}, {nameGateway, replay}, {nameNginx, firstRequest}}},
	{"gateway", 64, []turn{{nameGateway, firstRequest}, {nameGateway, replay}, {nameNginx, firstRequest}}},
	{"apart", 64, []turn{{nameOnced, guardApart}, {nameEtcd, guardApart}}},
	{"apart", 64, []turn{{nameOncedTLS, guardApart}, {nameEtcdTLS, guardApart}}},
	{"tls", 1, []turn{{nameGoTLS, guard}}},
	{"tls", 64, []turn{{nameOncedTLS, guard}, {nameEtcdTLS, guard}, {nameOnced, guard}, {nameGoTLS, guard}}},
	{"tls", 64, []turn{{nameOncedTLS, replay}, {nameOnced, replay}}},
	{"encryption", 64, []turn{{nameEncrypted, guard}, {nameOnced, guard}}},
	{"encryption", 64, []turn{{nameEncrypted, replay}, {nameOnced, replay}}},
}

// partFloor measures no system, but the machine's own limits.
const partFloor = "floor"

// Parts returns the names of all parts.
func Parts() []string { return append(planParts(), partFloor) }

// planParts returns the parts of the plan, in its order.
func planParts() (names []string) {
	for _, s := range besidePeers {
		names = append(names, s.part)
	}
	return slices.Compact(names)
}

// turnsOf returns the turns of the given systems. Each round starts with another one,
// so that being the first is no advantage.
func (s step) turnsOf(systems []string, round int) []turn {
	var turns []turn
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
