# shellcheck shell=bash
# Runs the steps of .ci/run. The lanes declare them, each as NAME COMMAND...
#
#   step    runs when the step before it has ended.
#   beside  runs together with the next step. It is for a step that mostly waits.
#   first   runs in a second queue, from the start. It is for downloads.
#   aside   follows in that queue at the lowest priority, so it takes only processor time that
#           the steps leave. It is for linters, and never for anything with a timeout.
#
# await NAME holds the later steps back until that download has ended.

set -o pipefail
shopt -s inherit_errexit

work=$(mktemp -d)
grace=20 # seconds in which a step may clean up after SIGTERM
names=() kinds=() commands=() running=()

declare_step() { # KIND NAME COMMAND...
	[[ $2 =~ ^(${STEPS:-.*})$ ]] || return 0
	kinds+=("$1")
	names+=("$2")
	commands+=("$(printf '%q ' "${@:3}")")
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

# perform INDEX: runs a step, and writes its exit code, seconds and processor seconds to a file.
perform() {
	local began=$SECONDS code=0 processor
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

# finish INDEX: waits for a step, and ends what it has left behind. If it was killed together with
# perform, it has no result yet.
finish() {
	wait "${groups[$1]}" || true
	end_groups "${groups[$1]}"
	[ -f "$work/$1.result" ] || echo "1 - -" >"$work/$1.result"
}

perform_quietly() { perform "$1" >"$work/$1.log" 2>&1; }

perform_asides() {
	local kind i
	for kind in first aside; do
		if [ "$kind" = aside ]; then renice -n 19 -p "$BASHPID" >/dev/null; fi
		for i in "${!names[@]}"; do
			[ "${kinds[i]}" = "$kind" ] || continue
			perform_quietly "$i" &
			wait $!
		done
	done
}

# report: prints the verdict of each step that has ended since the last call.
report() {
	local i code seconds
	for i in "${!names[@]}"; do
		[[ -f $work/$i.result && ! -f $work/$i.reported ]] || continue
		touch "$work/$i.reported"
		if [ -s "$work/$i.log" ]; then echo "=== ${names[i]}" && cat "$work/$i.log"; fi
		read -r code seconds _ <"$work/$i.result"
		if [ "$code" -eq 0 ]; then
			echo "=== ${names[i]}: ok, $seconds s"
			continue
		fi
		echo "=== ${names[i]}: FAILED after $seconds s"
		failed+=("${names[i]}")
	done
	[[ ${#failed[@]} -eq 0 || ${KEEP_GOING:-} = 1 ]] || conclude
}

await_step() { # NAME
	local i
	for i in "${!names[@]}"; do
		[[ ${kinds[i]} != await && ${names[i]} = "$1" ]] || continue
		until [ -f "$work/$i.result" ]; do
			kill -0 "$asides" 2>/dev/null || [ -f "$work/$i.result" ] || { echo "ci: $1 was ended" >&2 && exit 1; }
			sleep 0.5
		done
	done
}

# conclude: prints the table, and ends the run. A step without a result fails it.
conclude() {
	local i code seconds processor verdict passed=true
	printf '\n%-24s %-7s %-8s %8s %12s\n' name runs result seconds 'processor s'
	for i in "${!names[@]}"; do
		[ "${kinds[i]}" != await ] || continue
		verdict='not run' seconds=- processor=-
		if [ -f "$work/$i.result" ]; then
			read -r code seconds processor <"$work/$i.result"
			if [ "$code" -eq 0 ]; then verdict=ok; else verdict=FAILED; fi
		fi
		[ "$verdict" = ok ] || passed=false
		printf '%-24s %-7s %-8s %8s %12s\n' "${names[i]}" "${kinds[i]}" "$verdict" "$seconds" "$processor"
	done
	$passed || { echo "=== FAILED after $SECONDS s, with SEED=$SEED" && exit 1; }
	echo "=== all ok, $SECONDS s${STEPS:+, but only with STEPS=$STEPS}"
	exit 0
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

run_steps() {
	local i j asides failed=() groups=()
	check_filter
	in_background perform_asides
	asides=$!
	for i in "${!names[@]}"; do
		case ${kinds[i]} in
		await) await_step "${names[i]}" ;;
		beside)
			in_background perform_quietly "$i"
			groups[i]=$!
			;;
		step)
			echo "=== ${names[i]}"
			in_background perform "$i"
			groups[i]=$!
			for j in "${!groups[@]}"; do finish "$j"; done
			groups=()
			running=("$asides")
			;;
		esac
		report
	done
	for j in "${!groups[@]}"; do finish "$j"; done
	running=("$asides")
	while kill -0 "$asides" 2>/dev/null; do
		report
		sleep 0.2
	done
	report
	conclude
}
