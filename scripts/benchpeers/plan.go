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
)

// systemNames is in the order in which the systems start.
var systemNames = []string{
	nameOnced, nameEtcd, nameRedis, namePostgres, nameOncedTLS, nameEtcdTLS, nameGateway, nameNginx, namePython, nameTypeScript,
}

// usesCluster reports whether a system needs the nodes of the system onced.
func usesCluster(name string) bool {
	return slices.Contains([]string{nameOnced, nameGateway, namePython, nameTypeScript}, name)
}

// newSystems returns all systems by name. root is the repository's folder.
func newSystems(root, bin string, args []string) map[string]system {
	cluster := &onced{bin: bin, args: args}
	return map[string]system{
		nameOnced:    cluster,
		nameEtcd:     &etcd{},
		nameRedis:    &redis{},
		namePostgres: &postgres{},
		nameOncedTLS: &onced{bin: bin, args: args, secure: true},
		nameEtcdTLS:  &etcd{secure: true},
		nameGateway:  &gateway{cluster: cluster},
		nameNginx:    &nginx{},
		namePython: &language{
			name: namePython, settings: "one process; `Onced` for one caller, `AsyncOnced` for more",
			interpreter: "python3", script: "callers.py", warmups: 1, root: root, cluster: cluster,
		},
		nameTypeScript: &language{
			name: nameTypeScript, settings: "one process of Node.js; four times the warm-up, for its compiler",
			interpreter: "node", script: "callers.mjs", warmups: 4, root: root, cluster: cluster,
		},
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
	{"languages", 1, []turn{{namePython, guard}, {nameTypeScript, guard}}},
	{"languages", 64, []turn{{namePython, guard}, {nameTypeScript, guard}, {namePython, replay}, {nameTypeScript, replay}}},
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
