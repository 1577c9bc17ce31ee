# shellcheck shell=bash disable=SC2154 # .ci/run sets soak and work
# The lane faults of .ci/run: mutants, the model, the simulation, faults on real processes, and
# an hour without faults.

runtimes() {
	scripts/install/require-runtimes.sh python node
	scripts/install/packages.sh install curl=curl
}

# The machine beside its model, for about nine million operations, by two processes.
model() {
	local half halves=() bad=0
	go test -c -o "$work/model" ./fsm
	for half in 1 2; do
		(cd fsm && "$work/model" -test.run 'TestMachineAgainstModel$' -test.v -test.timeout 15m -rapid.seed=$((2 * SEED + half)) -rapid.checks=130000 >"$work/model$half" 2>&1) &
		halves+=($!)
	done
	for half in "${halves[@]}"; do wait "$half" || bad=1; done
	grep -h -E 'FAIL|panic|running tests|^\s+Test|rapid|operations of the machine' "$work/model1" "$work/model2" | cut -c 1-400
	[ "$(cat "$work/model1" "$work/model2" | grep -c '^--- PASS: TestMachineAgainstModel ')" -eq 2 ] || bad=1
	return "$bad"
}

# Thirty hours of faults; one long life of a cluster; then faults close together.
simulation() {
	simulate 30 1h 3s $((100 + SEED))
	simulate 1 4h 3s $((200 + SEED)) -sim.ttl 5m
	simulate 4 15m 1s $((50 + SEED))
}

# An hour of one seed takes up to 1.8 GiB, so only two seeds run at once.
simulate() { # SEEDS LENGTH PACE FIRST [FLAG...]
	GOGC=400 GOMEMLIMIT=3GiB scripts/check/named-tests.sh TestSimulation ./cluster -timeout 120m -parallel 2 \
		-sim.seeds "$1" -sim.for "$2" -sim.pace "$3" -sim.first "$4" "${@:5}" >"$work/simulation" 2>&1 || {
		grep -v -E '^=== ' "$work/simulation" | cut -c 1-300
		return 1
	}
	grep -E 'simulated|forgotten|^ok' "$work/simulation"
}

first "runtimes" runtimes
aside "mutants apply" scripts/check/mutants.sh --apply
step "quick chaos" scripts/chaos.sh quick
step "kills" env DAMAGES="$(length 100 1000)" scripts/chaos.sh "$(length brief ci)"
step "archive" scripts/chaos.sh "$(length archive-ci archive)"
step "sick nodes" scripts/chaos.sh "$(length matrix-ci matrix)"
step "surge" scripts/chaos.sh "$(length surge-ci surge)"
await "runtimes"
step "whole path" scripts/chaos.sh "$(length path-brief path-ci)"
if $soak; then
	step "kills of the README" scripts/chaos.sh kills
	step "overlap" scripts/chaos.sh overlap
	step "far node" scripts/chaos.sh far
	step "whole path, long" scripts/chaos.sh path
	beside "steady life" scripts/bench.sh life --document '' -o bin/life.jsonl
	step "mutants" scripts/check/mutants.sh
	step "model" model
	step "simulation" simulation
fi
