# shellcheck shell=bash disable=SC2154 # steps.sh has the state of the run
# Prints the end of a run of .ci/steps.sh: the table of its steps, and why it has failed.

failures_program=$(dirname "${BASH_SOURCE[0]}")/failures.awk
explanation_lines=38 # often only the last 40 lines of a run are shown

# A step's budget is in processor seconds, because those do not depend on what runs beside it.
print_table() {
	local i code seconds processor verdict budget mark format='%-24s %-7s %-8s %8s %12s %7s%s\n'
	echo
	# shellcheck disable=SC2059
	printf "$format" name runs result seconds 'processor s' budget ''
	for i in "${!names[@]}"; do
		[ "${kinds[i]}" != await ] || continue
		verdict='not run' seconds=- processor=- mark=
		if [ -f "$work/$i.began" ]; then verdict=stopped; fi
		if [ -f "$work/$i.result" ]; then
			read -r code seconds processor <"$work/$i.result"
			if [ "$code" -eq 0 ]; then verdict=ok; else verdict=FAILED; fi
		fi

		budget=${budgets[${names[i]}]:--}
		if [[ $budget != - && $processor != - && $processor -gt $budget ]]; then mark='  over budget'; fi
		# shellcheck disable=SC2059
		printf "$format" "${names[i]}" "${kinds[i]}" "$verdict" "$seconds" "$processor" "$budget" "$mark"
	done
}

# explain_failures INDEX...: names these steps, their failed tests, and the commands that repeat them.
explain_failures() {
	local i explained=("${@:1:6}")
	echo
	for i in "${explained[@]}"; do
		echo "=== the step ${names[i]} failed"
		echo "    repeat the step: SEED=$SEED STEPS='${names[i]}' ${lane_commands[i]}"
		awk -v lines_left=$((explanation_lines / ${#explained[@]} - 2)) -v go_test="${go_test_commands[${names[i]}]:-}" \
			-f "$failures_program" "$work/$i.log"
	done
	[ $# -le ${#explained[@]} ] || echo "=== $# steps failed: see the table"
}
