#!/usr/bin/env bash
# Runs every fuzz target for a while, one after the other. It stops at the first
# failure; Go has then written the input to testdata/fuzz.
# Usage: scripts/check/fuzz.sh [TIME [TARGET...]]     TIME is a duration; default: 20s
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

time=${1:-20s}
[ $# -eq 0 ] || shift
ran=0 inputs=0

for package in $(grep -rl --include='*_test.go' --exclude-dir={bin,node_modules} '^func Fuzz' . | sed 's|/[^/]*$||' | sort -u); do
	listed=$(go test -list '^Fuzz' "$package") # a package that does not build ends the run
	for target in $(grep '^Fuzz' <<<"$listed" || true); do
		if [ $# -gt 0 ]; then
			case " $* " in *" $target "*) ;; *) continue ;; esac
		fi
		# Minimising an input can take longer than everything else, so try it once. Use
		# two workers on any machine, because other steps may run at the same time.
		if ! out=$(go test -run '^$' -fuzz "^$target\$" -fuzztime "$time" -fuzzminimizetime 1x -parallel 2 "$package" 2>&1); then
			echo "$out"
			echo "$package $target: FOUND something" >&2
			exit 1
		fi
		execs=$(echo "$out" | sed -n 's/^fuzz: elapsed.*execs: \([0-9]*\).*/\1/p' | tail -n 1)
		echo "$package $target: ${execs:-0} inputs, nothing found"
		ran=$((ran + 1)) inputs=$((inputs + ${execs:-0}))
	done
done
echo "$ran fuzz targets, $time each: $inputs inputs"
[ "$ran" -gt 0 ]
