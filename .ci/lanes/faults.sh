# The lane faults of .ci/run: mutants, the model, the simulation, and faults on real processes.

# The machine beside its model, by two processes. The soak has five million operations.
model() {
	local half halves=() bad=0
	go test -c -o "$work/model" ./fsm
	for half in 1 2; do
		(cd fsm && "$work/model" -test.run 'TestMachineAgainstModel$' -test.v -test.timeout 15m -rapid.seed=$((2 * turn + half)) -rapid.checks="$(length 3000 130000)" >"$work/model$half" 2>&1) &
		halves+=($!)
	done
	for half in "${halves[@]}"; do wait "$half" || bad=1; done
	grep -h -E 'FAIL|panic|rapid|operations of the machine' "$work/model1" "$work/model2" | cut -c 1-400
	return "$bad"
}

# Eight minutes of faults, or thirty hours; then faults close together.
simulation() {
	simulate "$(length 2m 450m)" 3s $((100 + turn))
	simulate "$(length 45s 15m)" 1s $((50 + turn))
}

simulate() { # LENGTH PACE FIRST: four seeds
	GOGC=400 go test ./cluster -run 'TestSimulation$' -v -timeout 30m \
		-sim.seeds 4 -sim.for "$1" -sim.pace "$2" -sim.first "$3" >"$work/simulation" 2>&1 || {
		grep -v -E '^=== ' "$work/simulation" | cut -c 1-300 | tail -n 120
		return 1
	}
	grep -E 'simulated|^ok' "$work/simulation"
}

step "runtimes" scripts/packages.sh install curl=curl python3=python3-venv node=nodejs npm=npm
step "mutants" env PART="$(length $((turn % 64))/64 0/1)" scripts/mutants.sh # all of them must apply
step "model" model
step "simulation" simulation
step "chaos" env DAMAGES="$(length 100 1000)" scripts/chaos.sh "$(length brief ci)"
step "archive" scripts/chaos.sh "$(length archive-ci archive)" # installs SeaweedFS, and builds the last release
if $soak; then step "sick nodes" scripts/chaos.sh matrix; fi
in_turn 3 "whole path" scripts/chaos.sh path-ci
