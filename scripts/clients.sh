#!/usr/bin/env bash
# Tests the clients in all languages: the shared test cases, their own tests, the fakes
# for unit tests, the recipes, the examples of the README, the web frameworks, and
# finally a race of all clients for the same keys. Missing programs are downloaded with
# apt-get.
# KEYS=1000 makes the race shorter.
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/.."
began=$SECONDS

GOTOOLCHAIN=$(sed -n 's/^toolchain //p' go.mod)
export GOTOOLCHAIN
python=/usr/bin/python3 # other installations do not see Debian's packages
tree=$PWD/bin/test/debian
export PYTHONPATH=$PWD/clients/python:$tree/usr/lib/python3/dist-packages PYTHONDONTWRITEBYTECODE=1
export NODE_PATH=$tree/usr/share/nodejs:/usr/share/nodejs
export PATH=$PATH:$tree/usr/bin

# packages downloads what is missing, and unpacks it next to the other things that tests
# build. Installing so many packages would take minutes, and root.
packages() {
	local -a needed=(node-typescript node-express ruby mypy python3-build python3-wheel python3-fastapi python3-uvicorn python3-flask python3-django python3-celery) missing
	[ ! -e "$tree/complete" ] || return 0
	apt-cache show node-express >/dev/null 2>&1 || apt-get update -qq
	# Node works only if it is installed.
	command -v node >/dev/null || DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends nodejs
	mapfile -t missing < <(apt-get install -s --no-install-recommends "${needed[@]}" | sed -n 's/^Inst \([^ ]*\).*/\1/p')
	rm -rf "$tree"
	mkdir -p "$tree/debs"
	if [ ${#missing[@]} -gt 0 ]; then
		(cd "$tree/debs" && apt-get download -qq -o APT::Sandbox::User=root "${missing[@]}")
		printf '%s\0' "$tree"/debs/*.deb | xargs -0 -P 4 -I{} dpkg-deb -x {} "$tree"
	fi
	rm -r "$tree/debs"
	touch "$tree/complete"
}

# Ruby looks for its own files where the packages would be installed.
ruby_() {
	local libraries
	libraries=$(echo "$tree"/usr/lib/*-linux-gnu)
	LD_LIBRARY_PATH=$libraries RUBYLIB=$tree/usr/lib/ruby/3.1.0:$libraries/ruby/3.1.0 ruby "$@"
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
	local name=$1
	shift
	until [ "$(running)" -lt 3 ]; do sleep 0.1; done
	{
		set +m
		local from=$SECONDS
		"$@" >"$tmp/$name.log" 2>&1 & # not as a condition of if, where set -e has no effect
		if wait $!; then
			echo "$name: ok, $((SECONDS - from)) s"
		else
			printf '%s: FAILED\n%s\n' "$name" "$(tail -n 60 "$tmp/$name.log")"
			exit 1
		fi
	} &
	checks+=($!)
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

types() { # dist is committed, so it must match the sources
	tsc -p clients/typescript --outDir "$tmp/dist"
	diff -r "$tmp/dist" clients/typescript/dist
	tsc -p clients/typescript/test
}

wheel() {
	cp -r clients/python "$tmp/python"
	$python -m build --wheel --no-isolation --outdir "$tmp/wheel" "$tmp/python"
}

recipes() {
	$python clients/recipes/test_recipes.py
	local out=$tmp/recipes
	tsc -p clients/recipes --outDir "$out"
	mkdir "$out/node_modules"
	ln -s "$PWD/clients/typescript" "$out/node_modules/onced"
	echo '{"type": "module"}' >"$out/package.json"
	cp clients/recipes/recipes.test.js "$out"
	node --test "$out/recipes.test.js"
}

# The examples in the README make the same call, and so do those in the READMEs of the
# languages. All of them print what the first one returned.
examples() {
	local dir=$tmp/examples wheel
	wheel=$(echo "$tmp"/wheel/*.whl)
	mkdir -p "$dir/node_modules"
	ln -s "$PWD/clients/typescript" "$dir/node_modules/onced"
	of_readme Go | sed "s|client.New()|client.New(client.WithEndpoints(\"${ONCED_ENDPOINTS%%,*}\"))|" >"$dir/charge.go"
	of_readme Python >"$dir/charge.py"
	of_readme JavaScript >"$dir/charge.mjs"
	sed -n '/^```python$/,/^```$/{/^```$/q;/^```/!p}' clients/python/README.md >"$dir/page.py"
	sed -n '/^```js$/,/^```$/{/^```$/q;/^```/!p}' clients/typescript/README.md >"$dir/page.mjs"
	{
		PYTHONPATH=$wheel $python "$dir/charge.py"
		node "$dir/charge.mjs"
		go run "$dir/charge.go"
		PYTHONPATH=$wheel $python "$dir/page.py"
		node "$dir/page.mjs"
	} | tee "$dir/said"
	diff - "$dir/said" <<-'SAID'
		charged by Python
		charged by Python
		charged by Python <nil>
		charging 10
		{'order': 'order-7001', 'charged': 10}
		{'order': 'order-7001', 'charged': 10}
		{ order: 'order-7001', charged: 10 }
		{ order: 'order-7001', charged: 10 }
	SAID
}

# of_readme LANGUAGE: prints the indented lines after the one that begins with
# **LANGUAGE**.
of_readme() { awk -v mark="**$1" 'index($0, mark) == 1 { on = 1; next } on && /^[^ ]/ { exit } on { print substr($0, 5) }' README.md; }

# Starts one service in each framework, with the same cluster.
frameworks() {
	local name services
	serve go "$tmp/web"
	services=("$said")
	for name in fastapi flask django; do
		serve "$name" $python clients/python/tests/service.py "$name"
		services+=("$said")
	done
	for name in express request; do
		serve "$name" node clients/typescript/test/service.js "$name"
		services+=("$said")
	done
	check frameworks timeout 100 $python clients/web/check.py "${services[@]}"
}

go_tests() {
	go test ./client -run TestVectors -timeout 100s
	go test ./oncedtest ./clients/recipes -timeout 100s
}

go build -o "$tmp/" ./cmd/onced ./clients/vectors ./clients/machine ./clients/web
check packages packages
check go go_tests
vectors python $python clients/python/tests/vectors.py
vectors asyncio $python clients/python/tests/vectors.py async
vectors typescript node clients/typescript/test/vectors.js
finished

check types types
check mypy $python -m mypy --config-file clients/python/pyproject.toml clients/python/onced clients/python/oncedtest clients/python/tests/returned.py
check wheel wheel
vectors other-languages ruby_ examples/ruby/vectors.rb
finished

serve dev "$tmp/onced" dev -o json
ONCED_ENDPOINTS=$(echo "$said" | grep -oE 'http://[0-9.:]+' | paste -sd ,)
export ONCED_ENDPOINTS
check examples examples
check python $python clients/python/tests/test_client.py
check celery $python clients/python/tests/test_celery.py
check typescript node --test clients/typescript/test/client.js
check recipes recipes
serve machine-python "$tmp/machine"
check probes-python env ONCED_ENDPOINTS="$said" $python clients/python/tests/test_probe.py
serve machine-typescript "$tmp/machine"
check probes-typescript env ONCED_ENDPOINTS="$said" node --test clients/typescript/test/probe.js
serve machine "$tmp/machine"
machine=$said
serve fake-python $python -m oncedtest
fakes=("$said")
serve fake-typescript node clients/typescript/test/fake.js
fakes+=("$said")
check fakes $python clients/fakes.py "$machine" "${fakes[@]}"
frameworks
finished

check race go test -tags clients ./clients/race -v -count=1 -timeout 170s -args -keys "${KEYS:-10000}"
finished
cat "$tmp/fakes.log" "$tmp/frameworks.log"
grep -o '[0-9]* keys, .*' "$tmp/race.log"
echo "clients: all ok, $((SECONDS - began)) s"
