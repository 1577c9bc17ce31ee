package main

import (
	"context"
	"fmt"
	"regexp"

	"github.com/onced/onced/internal/lab/docblock"
)

// lockWorks accepts what a lock cannot prevent. Anything else would be a fault of our
// lockGuard, and must not be published as one of Redis or etcd.
func lockWorks(v verdict) bool {
	return v.paid > 0 && len(v.found[lostEffect])+len(v.found[foreign])+len(v.found[stuck]) == 0
}

// compare makes the same run with each system, and writes one table.
func compare(ctx context.Context, o options) error {
	rows := map[string]string{}
	for _, s := range []struct {
		name, server string
		newSystem    func(*rig) system
		accept       func(verdict) bool
	}{
		{"onced", "", newOnced, verdict.passed},
		{"Redis", "redis-server", newRedis, lockWorks},
		{"etcd", "etcd", newEtcd, lockWorks},
	} {
		if s.server != "" {
			said, err := new(program).output(ctx, s.server, "--version")
			if err != nil {
				return err
			}
			s.name += " " + string(regexp.MustCompile(`\d+\.\d+\.\d+`).Find(said))
		}

		res, err := trial(ctx, o, s.name, s.newSystem, s.accept)
		if err != nil {
			return err
		}
		for path, receiver := range map[string]string{plain: "takes no id", redriven: "honours ids"} {
			v := judge(res.orders, res.ledger, path)
			rows[path] += fmt.Sprintf("| %s | %s | %d | %d | %d | %d | %d | %.1f s |\n",
				receiver, s.name, v.orders, len(v.found[doubleRun]), v.lostAnswers, v.omitted, v.listed, res.outage.Seconds())
		}
	}

	table := fmt.Sprintf("`%s` at commit %s, with %d faults for each system:\n\n", o.command, o.commit, o.rounds*len(o.faults)) +
		"| the receiver | keys in | operations | double runs | lost answers | " +
		"replayed without body | keys for an operator | longest outage |\n" +
		"|---|---|--:|--:|--:|--:|--:|--:|\n" + rows[plain] + rows[redriven]
	fmt.Print("\n", table)

	if o.document == "" {
		return nil
	}
	return docblock.Chaos.Write(o.document, "path-compare", table)
}
