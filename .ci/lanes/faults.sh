# shellcheck shell=bash disable=SC2154 # .ci/run sets soak and work
# The lane faults of .ci/run: mutants, the model, the simulation, faults on real processes, and
# an hour without faults.

# The machine beside its model, for five million operations, by two processes.
model() {
	local half halves=() bad=0
	go test -c -o "$work/model" ./fsm
	for half in 1 2; do
		(cd fsm && "$work/model" -test.run 'TestMachineAgainstModel$' -test.v -test.timeout 15m -rapid.seed=$((2 * SEED + half)) -rapid.checks=130000 >"$work/model$half" 2>&1) &
		halves+=($!)
	done
	for half in "${halves[@]}"; do wait "$half" || bad=1; done
	grep -h -E 'FAIL|panic|rapid|operations of the machine' "$work/model1" "$work/model2" | cut -c 1-400
	return "$bad"
}

# Thirty hours of faults; then faults close together.
simulation() {
	simulate 450m 3s $((100 + SEED))
	simulate 15m 1s $((50 + SEED))
}

simulate() { # LENGTH PACE FIRST: four seeds
	GOGC=400 go test ./cluster -run 'TestSimulation$' -v -timeout 90m \
		-sim.seeds 4 -sim.for "$1" -sim.pace "$2" -sim.first "$3" >"$work/simulation" 2>&1 || {
		grep -v -E '^=== ' "$work/simulation" | cut -c 1-300 | tail -n 120
		return 1
	}
	grep -E 'simulated|^ok' "$work/simulation"
}

first "runtimes" scripts/packages.sh install curl=curl python3=python3-venv node=nodejs npm=npm
aside "mutants apply" scripts/mutants.sh --apply
step "kills" env DAMAGES="$(length 100 1000)" scripts/chaos.sh "$(length brief ci)"
step "archive" scripts/chaos.sh "$(length archive-ci archive)"
step "sick nodes" scripts/chaos.sh "$(length matrix-ci matrix)"
step "surge" scripts/chaos.sh "$(length surge-ci surge)"
await "runtimes"
step "whole path" scripts/chaos.sh "$(length path-brief path-ci)"
if $soak; then
	step "whole path, long" scripts/chaos.sh path
	beside "steady life" scripts/bench.sh life --document '' -o bin/life.jsonl
	step "mutants" scripts/mutants.sh
	step "model" model
	step "simulation" simulation
fi
