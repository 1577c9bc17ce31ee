package main

import "slices"

// The names of the systems, as in --systems.
const (
	nameOnced      = "onced"
	nameEtcd       = "etcd"
	nameRedis      = "redis"
	namePostgres   = "postgres"
	nameOncedTLS   = "onced-tls"
	nameEtcdTLS    = "etcd-tls"
	nameGateway    = "gateway"
	nameNginx      = "nginx"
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

// systemNames is in the order in which the systems start.
var systemNames = []string{
	nameOnced, nameEtcd, nameRedis, namePostgres, nameOncedTLS, nameEtcdTLS, nameGateway, nameNginx, namePython, nameTypeScript,
	namePythonPowertools, namePythonRedis, nameNodePowertools, nameFastAPI, nameFastAPIRedis, nameExpress, nameExpressRedis,
}

// usesCluster reports whether a system needs the nodes of the system onced.
func usesCluster(name string) bool {
	return slices.Contains([]string{nameOnced, nameGateway, namePython, nameTypeScript, nameFastAPI, nameExpress}, name)
}

// usesRedis reports whether a system needs the server of the system redis.
func usesRedis(name string) bool {
	return slices.Contains([]string{nameRedis, namePythonPowertools, namePythonRedis, nameNodePowertools, nameFastAPIRedis, nameExpressRedis}, name)
}

// newSystems returns all systems by name. root is the repository's folder.
func newSystems(root, bin string, args []string) map[string]system {
	cluster, store := &onced{bin: bin, args: args}, &redis{}
	python := func(name, guard, settings string) script {
		return script{name: name, settings: settings, python: true, guard: guard, root: root, cluster: cluster, redis: store}
	}
	node := func(name, guard, settings string) script {
		return script{name: name, settings: settings, guard: guard, root: root, cluster: cluster, redis: store}
	}
	return map[string]system{
		nameOnced:    cluster,
		nameEtcd:     &etcd{},
		nameRedis:    store,
		namePostgres: &postgres{},
		nameOncedTLS: &onced{bin: bin, args: args, secure: true},
		nameEtcdTLS:  &etcd{secure: true},
		nameGateway:  &gateway{cluster: cluster},
		nameNginx:    &nginx{},

		namePython:           &language{python(namePython, byOnced, "one process; `Onced` for one caller or threads, else `AsyncOnced`")},
		nameTypeScript:       &language{node(nameTypeScript, byOnced, "one process of Node.js; four times the warm-up, for its compiler")},
		namePythonPowertools: &language{python(namePythonPowertools, byPowertools, "`idempotent_function` on Redis")},
		namePythonRedis:      &language{python(namePythonRedis, byRedis, "redis-py with asyncio: `SET NX`, then `SET`")},
		nameNodePowertools:   &language{node(nameNodePowertools, byPowertools, "`makeIdempotent` on Redis")},
		nameFastAPI:          &webService{script: python(nameFastAPI, byOnced, "uvicorn, `onced.asgi`")},
		nameFastAPIRedis:     &webService{script: python(nameFastAPIRedis, byRedis, "uvicorn, a middleware for Redis that compares the body")},
		nameExpress:          &webService{script: node(nameExpress, byOnced, "`onced/express`")},
		nameExpressRedis:     &webService{script: node(nameExpressRedis, byRedis, "a middleware for Redis that compares the body")},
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

// plan is what one round measures.
var plan = []step{
	{"guard", 1, []turn{{nameOnced, guard}, {nameEtcd, guard}, {nameRedis, guard}, {namePostgres, guard}}},
	{"guard", 64, []turn{{nameOnced, guard}, {nameEtcd, guard}, {nameRedis, guard}, {namePostgres, guard}}},
	{"guard", 256, []turn{{nameOnced, guard}, {nameEtcd, guard}, {nameRedis, guard}}},
	{"guard", 64, []turn{{nameEtcd, guardHonest}, {nameRedis, guardHonest}}},
	{"apart", 64, []turn{{nameOnced, guardApart}, {nameEtcd, guardApart}}},
	{"tls", 64, []turn{{nameOncedTLS, guard}, {nameEtcdTLS, guard}}},
	{"replay", 64, []turn{{nameOnced, replay}, {nameEtcd, replay}, {nameEtcd, replayTxn}, {nameRedis, replay}, {namePostgres, replay}}},
	{"gateway", 64, []turn{{nameGateway, firstRequest}, {nameGateway, replay}, {nameNginx, firstRequest}}},
	{"languages", 1, []turn{{namePython, guard}, {namePythonPowertools, guard}, {nameTypeScript, guard}, {nameNodePowertools, guard}}},
	{"languages", 16, []turn{{namePython, guardThreads}, {namePythonPowertools, guardThreads}}},
	{"languages", 64, []turn{{namePython, guard}, {namePythonRedis, guard}, {nameTypeScript, guard}, {nameNodePowertools, guard}}},
	{"languages", 64, []turn{{namePython, replay}, {nameTypeScript, replay}, {nameNodePowertools, replay}}},
	{"languages", 32, []turn{{nameFastAPI, firstRequest}, {nameFastAPIRedis, firstRequest}, {nameExpress, firstRequest}, {nameExpressRedis, firstRequest}}},
	{"batches", 16, []turn{{nameOnced, guardBatch}, {nameRedis, guardBatch}}},
}

// partNames returns the parts of the plan, in its order.
func partNames() (names []string) {
	for _, s := range plan {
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
