# shellcheck shell=bash
# Runs the steps of .ci/run. The lanes declare them, each as NAME COMMAND...
#
#   step    runs when the step before it has ended.
#   beside  runs together with the next step. It is for a step that mostly waits.
#   first   runs in a second queue, from the start. It is for downloads.
#   aside   follows in that queue at the lowest priority, so it takes only processor time that
#           the steps leave. It is for linters and compilers, and never for anything with a timeout.
#
# await NAME holds the later steps back until that download has ended.

set -o pipefail
shopt -s inherit_errexit

work=$(mktemp -d)
grace=20 # seconds in which a step may clean up after SIGTERM
limit=2100 # seconds after which a step is ended. The timeout of go test comes earlier, and names the test.
names=() kinds=() commands=() lane_commands=() running=()
lane_command=.ci/run # runs the lane whose steps are being declared
declare -A budgets=()          # processor seconds, by a step's name
declare -A go_test_commands=() # how a step calls go test, by its name

# shellcheck source=/dev/null
. "$(dirname "${BASH_SOURCE[0]}")/summary.sh"

declare_step() { # KIND NAME COMMAND...
	[[ $2 =~ ^(${STEPS:-.*})$ ]] || return 0
	kinds+=("$1")
	names+=("$2")
	commands+=("$(printf '%q ' "${@:3}")")
	lane_commands+=("$lane_command")
}
step() { declare_step step "$@"; }
beside() { declare_step beside "$@"; }
aside() { declare_step aside "$@"; }
first() { declare_step first "$@"; }
await() { declare_step await "$1"; }

# end_groups PID...: ends these process groups. The leader of one is gone long before the others.
end_groups() {
	local pid deadline=$((SECONDS + grace))
	for pid; do kill -TERM -- "-$pid" 2>/dev/null || true; done
	for pid; do
		while kill -0 -- "-$pid" 2>/dev/null && [ "$SECONDS" -lt "$deadline" ]; do sleep 0.1; done
		kill -KILL -- "-$pid" 2>/dev/null || true
	done
}

# print_new_output: prints what the current step has written since the last call.
step_output=
print_new_output() { [ -z "$step_output" ] || cat <&"$step_output"; }

# clean_up: ends all that the run has started, and removes its files.
clean_up() {
	local pid
	# A child that gets a signal just after its fork still has the runner's traps.
	[ "$BASHPID" -eq $$ ] || return 0
	trap '' INT TERM HUP
	# A signal can come after a job has started, and before in_background has listed it.
	for pid in $(jobs -p); do
		[[ " ${running[*]} " = *" $pid "* ]] || running+=("$pid")
	done
	end_groups "${running[@]}"
	print_new_output || true
	rm -rf "$work"
}
trap clean_up EXIT
trap 'exit 130' INT TERM HUP

# in_background COMMAND...: starts it in a process group of its own, so that all of it can be ended.
in_background() {
	set -m
	"$@" </dev/null &
	set +m
	running+=($!)
}

# perform INDEX: runs a step, and writes its output to a file, and its exit code, seconds and
# processor seconds to another.
perform() {
	local began=$SECONDS code=0 processor
	exec >>"$work/$1.log" 2>&1
	: >"$work/$1.began"
	(
		trap - EXIT
		eval "${commands[$1]}"
	) & # as a condition, it would ignore set -e
	wait $! || code=$?
	times >"$work/$1.times"
	processor=$(awk -F '[ms ]+' 'END { printf "%.0f", 60 * ($1 + $3) + $2 + $4 }' "$work/$1.times")
	echo "$code $((SECONDS - began)) $processor" >"$work/$1.part"
	mv "$work/$1.part" "$work/$1.result"
}

perform_asides() {
	local kind i
	for kind in first aside; do
		if [ "$kind" = aside ]; then renice -n 19 -p "$BASHPID" >/dev/null; fi
		for i in "${!names[@]}"; do
			[ "${kinds[i]}" = "$kind" ] || continue
			perform "$i" &
			wait $!
		done
	done
}

# list_processes PID: prints the command lines of its descendants.
list_processes() {
	local child
	for child in $(pgrep -P "$1"); do
		ps -o args= -p "$child" || true
		list_processes "$child"
	done
}

# wait_for_result INDEX GROUP SINCE: waits until a step has ended, or ends it `limit` seconds after SINCE.
wait_for_result() {
	local cause='was killed' processes=
	while [ ! -f "$work/$1.result" ] && kill -0 "$2" 2>/dev/null; do
		if [ $((SECONDS - $3)) -gt "$limit" ]; then
			cause="did not end within its limit of $limit s"
			processes=$(list_processes "$2" | tail -n 8 | sed 's/^/ci: still running: /')
			end_groups "$2"
			break
		fi
		print_new_output
		sleep 0.5
	done

	[ ! -f "$work/$1.result" ] || return 0
	printf '\nci: %s %s\n%s\n' "${names[$1]}" "$cause" "$processes" >>"$work/$1.log"
	echo "1 $((SECONDS - $3)) -" >"$work/$1.result"
}

# finish_steps: waits for the steps that have started, and ends what they have left behind.
finish_steps() {
	local i since=$SECONDS
	for i in "${!groups[@]}"; do
		wait_for_result "$i" "${groups[i]}" "$since"
		wait "${groups[i]}" || true
		end_groups "${groups[i]}"
	done
	print_new_output
	groups=()
	running=("$asides")
}

# finish_asides [NAME]: waits for the second queue, up to that step. The limit of each counts only
# from now, because the other steps may have left it no processor time.
finish_asides() {
	local kind i
	for kind in first aside; do
		for i in "${!names[@]}"; do
			[ "${kinds[i]}" = "$kind" ] || continue
			kill -0 "$asides" 2>/dev/null || [ -f "$work/$i.began" ] || return 0
			wait_for_result "$i" "$asides" "$SECONDS"
			report
			[ "${names[i]}" != "${1:-}" ] || return 0
		done
	done
}

# report: prints the verdict of each step that has ended since the last call.
report() {
	local i code seconds
	for i in "${!names[@]}"; do
		[[ -f $work/$i.result && ! -f $work/$i.reported ]] || continue
		touch "$work/$i.reported"
		if [[ ${kinds[i]} != step && -s $work/$i.log ]]; then echo "=== ${names[i]}" && cat "$work/$i.log"; fi
		read -r code seconds _ <"$work/$i.result"
		if [ "$code" -eq 0 ]; then
			echo "=== ${names[i]}: ok, $seconds s"
			continue
		fi
		echo "=== ${names[i]}: FAILED after $seconds s"
		failed+=("$i")
	done
	[[ ${#failed[@]} -eq 0 || ${KEEP_GOING:-} = 1 ]] || conclude
}

# conclude: prints the summary, and ends the run. A step without a result fails it.
conclude() {
	local i passed=true
	end_groups "${running[@]}" 2>/dev/null # so that nothing prints after the summary
	running=()
	for i in "${!names[@]}"; do
		[ "${kinds[i]}" = await ] || grep -qs '^0 ' "$work/$i.result" || passed=false
	done

	print_table
	if $passed; then
		echo "=== all ok, $SECONDS s${STEPS:+, but only with STEPS=$STEPS}"
		exit 0
	fi
	explain_failures "${failed[@]}"
	echo "=== FAILED after $SECONDS s, with SEED=$SEED"
	exit 1
}

# A misspelt name must not pass because another one is right.
check_filter() {
	local wanted pattern name
	IFS='|' read -r -a wanted <<<"${STEPS:-.*}"
	for pattern in "${wanted[@]}"; do
		for name in "${names[@]}"; do
			if [[ $name =~ ^($pattern)$ ]]; then continue 2; fi
		done
		echo "ci: no step of these lanes is named $pattern: see .ci/lanes, where some are only in the soak" >&2
		exit 2
	done
}

start_step() { # INDEX
	in_background perform "$1"
	groups[$1]=$!
}

# run_step INDEX: runs a step with those beside it, and prints its output as it comes.
run_step() {
	echo "=== ${names[$1]}"
	: >"$work/$1.log"
	exec {step_output}<"$work/$1.log"
	start_step "$1"
	finish_steps
	exec {step_output}<&-
	step_output=
	report
}

run_steps() {
	local i asides failed=() groups=()
	check_filter
	in_background perform_asides
	asides=$!

	for i in "${!names[@]}"; do
		case ${kinds[i]} in
		await) finish_asides "${names[i]}" ;;
		beside) start_step "$i" ;;
		step) run_step "$i" ;;
		esac
	done
	finish_steps
	report
	finish_asides
	conclude
}
