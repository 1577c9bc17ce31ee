#!/usr/bin/env bash
# Checks that programs that follow the manual of the newest release keep working. It compares the exports of
# the Go, Python and TypeScript packages. Then it runs the released clients and today's, against
# the released server and today's. Java keeps the API of test/compat/java-api.txt, and shares its
# records with the released clients.
# The tests in test/compat cover data, flags, routes, metrics and the gateway.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. test/compat/lib.sh

folder=$(scripts/install/released.sh newest)
released=$folder/source
languages=(python typescript go java)
python=$(scripts/install/tools.sh python)/bin/python
modules=$(scripts/install/tools.sh node)/node_modules
apidiff=$(go tool -n apidiff)
go build -o "$work/" ./cmd/onced
classpath=$work:$(scripts/check/java.sh classpath)
javac -encoding UTF-8 -Xlint:all -Werror -cp "$classpath" -d "$work" test/compat/testdata/Calls.java
released_classes=$("$released/scripts/java.sh" classpath)
javac -encoding UTF-8 -cp "$released_classes" -d "$work/java-released" test/compat/testdata/{Calls,Deploy,Large}.java

# only_intended_changes COMMAND...: fails if it prints a line that test/compat/intended-changes.txt does not list.
only_intended_changes() {
	"$@" >changes 2>&1 || [ -s changes ]
	! sed 's/\x1b\[[0-9]*m//g' changes | grep -v -F -f <(grep '^[^#]' "$root/test/compat/intended-changes.txt")
}

# These are the packages that the manual shows.
go_exports() {
	local package
	for package in client gateway oncedtest; do
		(cd "$released" && "$apidiff" -w "$work/released.api" ./$package) || return
		(cd "$root" && "$apidiff" -incompatible "$work/released.api" ./$package) | sed "s/^/$package: /"
	done
}

# The release's recipes and type tests must also compile with today's package.
typescript_exports() {
	NODE_PATH=$modules node "$root/test/compat/exports.cjs" {"$released","$root"}/clients/typescript
	mkdir -p user/node_modules/onced
	cp -R "$root"/clients/typescript/{dist,package.json} user/node_modules/onced
	cp "$released"/clients/{recipes/*,typescript/test/types}.ts user
	echo '{"type": "module"}' >user/package.json
	ln -s "$("$root/scripts/install/frameworks.sh" current printenv NODE_PATH)" node_modules
	only_intended_changes node_modules/.bin/tsc --strict --noEmit --skipLibCheck --target es2022 --module node16 --types node user/*.ts
	cp "$released/clients/typescript/test/compatible.ts" user
	echo '{"compilerOptions": {"types": []}, "files": ["compatible.ts"]}' >user/tsconfig.json
	node_modules/.bin/tsc -p user --strict --noEmit --lib es2020 --module node16
}

# Each of these runs a program of test/compat/testdata with the client of a tree: TREE [PROGRAM].
python_calls() { PYTHONPATH=$1/clients/python "$python" "$root/test/compat/testdata/${2:-calls}.py"; }

typescript_calls() {
	mkdir -p node_modules
	ln -sfn "$1/clients/typescript" node_modules/onced
	cp "$root/test/compat/testdata/${2:-calls}.mjs" .
	node "${2:-calls}.mjs"
}

go_calls() {
	local program=$work/${2:-calls}-go${1//\//-}
	[ -x "$program" ] || "$root/scripts/build/go-in.sh" "$1" build -ldflags=-s -o "$program" "$root/test/compat/testdata/${2:-calls}.go"
	"$program"
}

# The program is compiled against the release, and runs with the classes of either version.
java_calls() {
	local classes=$classpath program=${2:-calls}
	if [ "$1" = "$released" ]; then classes=$released_classes; fi
	java -XX:TieredStopAtLevel=1 -cp "$work/java-released:$classes" "${program^}" "python-$RUN" | sed '/^# /d'
}

# both_versions CALLS: the two clients give the same answers, and each replays what the
# other recorded.
both_versions() {
	RUN=$1-a "$1" "$released" >first
	[ "$(grep -c -x ran first)" -eq 5 ] || { cat first && return 1; }
	RUN=$1-b "$1" "$root" | diff first -
	grep -v -x ran first >replayed
	RUN=$1-a "$1" "$root" | diff replayed -
	RUN=$1-b "$1" "$released" | diff replayed -
}

# across_a_deploy CALLS: a changed function replays what the other version's client recorded
# before the change.
across_a_deploy() {
	{
		RUN=$1-c DEPLOY=before "$1" "$released" deploy
		RUN=$1-c DEPLOY=after "$1" "$root" deploy
		RUN=$1-d DEPLOY=before "$1" "$root" deploy
		RUN=$1-d DEPLOY=after "$1" "$released" deploy
	} | diff <(printf '%s\n' ran 10 10 conflict ran 10 10 conflict) -
}

# with_the_largest_limit CALLS: the released client records each outcome, and replays the results that today's
# has recorded. It may leave out a result of exactly 1 MiB, because its whole call must fit into that.
with_the_largest_limit() {
	printf 'ran\n%s whole\n' 900000 1048576 1048578 >first
	printf '%s\n' '900000 whole' '1048576 whole' '1048578 not replayable' >replayed
	RUN=$1-e "$1" "$released" large | diff first -
	RUN=$1-e "$1" "$released" large | sed 's/^1048576 not replayable$/1048576 whole/' | diff replayed -
	RUN=$1-f "$1" "$root" large | diff first -
	RUN=$1-f "$1" "$released" large | diff replayed -
}

# Java replays what the release's clients recorded, and they replay what it recorded.
java_and_released_clients() {
	local calls
	for calls in python_calls typescript_calls; do RUN=old-$calls $calls "$released" >"$calls"; done
	java -XX:TieredStopAtLevel=1 -cp "$classpath" Calls {old,java}-{python,typescript}_calls >said
	diff "$root/test/compat/testdata/Calls.txt" said
	for calls in python_calls typescript_calls; do
		RUN=java-$calls $calls "$released" | diff <(grep -v -x ran "$calls") -
	done
}

check "Java API" "$root/test/compat/java-api.sh"
check "Go exports" only_intended_changes go_exports
check "Python exports" only_intended_changes "$python" "$root/test/compat/exports.py" {"$released","$root"}/clients/python
check "TypeScript exports" typescript_exports

serve "$work/onced"
for language in "${languages[@]}"; do check "both $language clients, today's server" both_versions "${language}_calls"; done
for language in "${languages[@]}"; do check "both $language clients, a changed function" across_a_deploy "${language}_calls"; done
check "Java beside the released clients, today's server" java_and_released_clients
"$work/onced" ns set default --max-response-bytes 1048576 >/dev/null
for language in "${languages[@]}"; do check "both $language clients, results of 1 MiB" with_the_largest_limit "${language}_calls"; done

serve_encrypted "$work/onced"
for language in "${languages[@]}"; do check "both $language clients, encrypted responses" both_versions "${language}_calls"; done

serve "$folder/onced"
for language in "${languages[@]}"; do check "both $language clients, the released server" both_versions "${language}_calls"; done
check "Java beside the released clients, the released server" java_and_released_clients
exit "$failed"
