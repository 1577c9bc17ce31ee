#!/usr/bin/env bash
# Tests the clients in all languages: the shared test cases, their own tests, the fakes
# for unit tests, the recipes, the examples of the pages, and finally a race of all
# clients for the same keys. The HTTP guards have scripts/check/conformance.sh, and the
# adapters of Tx scripts/check/transactions.sh. Java's own tests are in scripts/check/java.sh, and Go's in go test.
# KEYS=1000 makes the race shorter. SET=oldest takes the oldest
# frameworks of scripts/install/frameworks.sh, and leaves out what does not depend on them.
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
[ -n "${ONCED_FRAMEWORKS:-}" ] || DEBIAN="redis-server ruby" exec scripts/install/frameworks.sh "${SET:-current}" scripts/install/postgres.sh scripts/check/java.sh with scripts/check/clients.sh
began=$SECONDS

GOTOOLCHAIN=$(sed -n 's/^toolchain //p' go.mod)
export GOTOOLCHAIN
export PYTHONDONTWRITEBYTECODE=1

# A Ruby that was only unpacked looks for its own files where they would be installed.
ruby_() {
	local lib
	lib=$(dirname "$(command -v ruby)")/../lib
	RUBYLIB=$(printf '%s:' "$lib"/ruby/[0-9]* "$lib"/*-linux-gnu/ruby/[0-9]*) ruby "$@"
}

set -m # each background job gets its own process group, so that all of it can be stopped
tmp=$(mktemp -d)
checks=()
finish() {
	exec 2>/dev/null # bash prints a message for each job that ends
	for pid in $(jobs -rp); do kill -- "-$pid" 2>/dev/null || true; done
	wait
	rm -rf "$tmp"
}
trap finish EXIT

# serve NAME COMMAND...: starts a command that runs until the end of the script, and
# sets $said to its first line.
serve() {
	local name=$1
	shift
	"$@" >"$tmp/$name.out" 2>"$tmp/$name.err" &
	until said=$(head -n 1 "$tmp/$name.out" 2>/dev/null) && [ -n "$said" ]; do
		jobs -rp | grep -q -x $! || {
			echo "$name ended: $(tail -n 5 "$tmp/$name.err")" >&2
			return 1
		}
		sleep 0.05
	done
}

# check NAME COMMAND...: runs a check in the background, at most three at a time.
# finished waits for all of them.
check() {
	until [ "$(running)" -lt 3 ]; do sleep 0.1; done
	run_and_report "$@" &
	checks+=($!)
}
run_and_report() {
	set +m
	local name=$1 from=$SECONDS
	"${@:2}" >"$tmp/$name.log" 2>&1 & # not as a condition of if, where set -e has no effect
	if wait $!; then
		echo "$name: ok, $((SECONDS - from)) s"
	else
		printf '%s: FAILED\n%s\n' "$name" "$(grep -v 'time=.* level=' "$tmp/$name.log")"
		exit 1
	fi
}
running() { jobs -rp | grep -c -x -F "$(printf '%s\n' "${checks[@]}")" || true; }
finished() {
	local pid bad=0
	for pid in "${checks[@]}"; do wait "$pid" || bad=1; done
	checks=()
	return "$bad"
}

# vectors NAME COMMAND...: runs the test cases of clients/vectors with a driver.
vectors() {
	local name=vectors-$1
	shift
	serve "$name.server" "$tmp/vectors"
	check "$name" "$@" "$said"
}

# The examples in docs/code/clients.md make the same call, and so do those in the
# READMEs of the languages. All of them print what the first one returned.
examples() {
	local dir=$tmp/examples wheel
	cp -r clients/python "$tmp/python"
	python -m build --wheel --no-isolation --outdir "$tmp/wheel" "$tmp/python"
	wheel=$(echo "$tmp"/wheel/*.whl)
	mkdir -p "$dir/node_modules"
	ln -s "$PWD/clients/typescript" "$dir/node_modules/onced"
	scripts/check/example.sh docs/code/clients.md python >"$dir/charge.py"
	scripts/check/example.sh docs/code/clients.md go >"$dir/charge.go"
	scripts/check/example.sh docs/code/clients.md js >"$dir/charge.mjs"
	scripts/check/example.sh docs/code/clients.md java >"$dir/Charge.java"
	scripts/check/example.sh clients/python/README.md python >"$dir/page.py"
	scripts/check/example.sh clients/typescript/README.md js >"$dir/page.mjs"
	scripts/check/example.sh clients/java/README.md java >"$dir/Page.java"
	{
		PYTHONPATH=$wheel python "$dir/charge.py"
		node "$dir/charge.mjs"
		go run "$dir/charge.go"
		java "$dir/Charge.java"
		PYTHONPATH=$wheel python "$dir/page.py"
		node "$dir/page.mjs"
		java "$dir/Page.java"
	} | tee "$dir/said"
	diff - "$dir/said" <<-'SAID'
		charged by Python
		charged by Python
		charged by Python <nil>
		charged by Python
		charging 10
		{'order': 'order-7001', 'charged': 10}
		{'order': 'order-7001', 'charged': 10}
		{ order: 'order-7001', charged: 10 }
		{ order: 'order-7001', charged: 10 }
		charging 10.50
		Receipt[order=order-7002, charged=10.50]
		Receipt[order=order-7002, charged=10.50]
	SAID
}

go build -o "$tmp/" ./cmd/onced ./clients/vectors
go build -C test -o "$tmp/" ./clients/machine
CLASSPATH=$(scripts/check/java.sh classpath)
export CLASSPATH
vectors python python clients/python/tests/vectors.py
vectors asyncio python clients/python/tests/vectors.py async
vectors typescript node clients/typescript/test/vectors.js
finished

port=$(cd conformance && python -c 'from outage import free_block; print(free_block())')
serve dev "$tmp/onced" dev --port "$port" --raft-multiplier 5 -o json
ONCED_ENDPOINTS=$(echo "$said" | grep -oE 'http://[0-9.:]+' | paste -sd ,)
export ONCED_ENDPOINTS
# Alone, because their bursts would delay the tests that have short leases.
check leaving-python python clients/python/tests/cancelled_callers.py
check leaving-typescript node --test clients/typescript/test/leaving.js
check burst-typescript node --test clients/typescript/test/burst.js
finished
if [ "$ONCED_FRAMEWORKS" = current ]; then
	check mypy mypy --cache-dir "$tmp/mypy" --config-file clients/python/pyproject.toml clients/python/{onced,oncedtest,tests/return_types.py}
	check examples examples
	vectors other-languages ruby_ examples/ruby/vectors.rb
	check ruby ruby_ examples/ruby/traffic_test.rb
	finished
	check spans-python python clients/python/tests/spans.py
	check spans-typescript node --test clients/typescript/test/spans.js
	check tx-python python clients/python/tests/postgres.py
fi
check typescript clients/typescript/check.sh
for file in clients/python/tests/test_*.py clients/recipes/test_recipes.py; do
	[[ $file == */test_probe.py ]] || check "${file##*/}" python "$file"
done
serve machine-python "$tmp/machine"
check probes-python env ONCED_ENDPOINTS="$said" python clients/python/tests/test_probe.py
serve machine-typescript "$tmp/machine"
check probes-typescript env ONCED_ENDPOINTS="$said" node --test clients/typescript/test/probe.js
serve machine "$tmp/machine"
machine=$said
serve fake-python python -m oncedtest
fakes=("$said")
serve fake-typescript node clients/typescript/test/fake.js
fakes+=("$said")
check fakes python clients/fakes.py "$machine" "${fakes[@]}"
finished

check race go test -C test -tags clients ./clients -v -count=1 -timeout 10m -args -keys "${KEYS:-10000}"
finished
cat "$tmp/fakes.log"
grep -o '[0-9]* keys, .*' "$tmp/race.log"
echo "clients: all ok, $((SECONDS - began)) s"
