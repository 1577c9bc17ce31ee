#!/usr/bin/env bash
# Removes one safeguard from the product at a time, and shows which test fails. A mutant
# that no test notices is a failure, because nothing would protect that safeguard. So is
# a mutant that does not apply or does not build, or whose tests do not pass without it.
# Catches by a panic or a timeout are listed apart, because an assertion may be missing.
# Usage: scripts/check/mutants.sh [--list] [NAME...]
#        scripts/check/mutants.sh --build FILE NAME     builds onced with one mutant
#        scripts/check/mutants.sh --apply               only checks that each patch applies
#
# Write a mutant by hand only if tools/mutate cannot make it, or for replication, leases and settling.
#
# A mutant is a patch, PACKAGE/testdata/mutants/NAME.patch. The lines above the diff say
# what the product does without the safeguard, and which tests of PACKAGE must notice:
# "Tests: " and a pattern for go test -run. To create one, remove the safeguard, put
# `git diff -U1` below such lines, and undo the change. Only copies are patched, and go
# test -overlay builds with them.
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

. scripts/build/go-env.sh
export ONCED_TEST_S3=1

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
log=$tmp/log

# patched creates patched copies of the files that $patch changes, and the overlay with
# which they replace the original files.
patched() {
	local file separator=
	rm -rf "$tmp/copies"
	mkdir "$tmp/copies"
	printf '{"Replace":{' >"$tmp/overlay"
	while read -r file; do
		if [ ! -f "$file" ]; then
			echo "$name: $file IS GONE. If it has moved, change its path in $patch; if the safeguard is no more, delete the patch."
			return 1
		fi
		mkdir -p "$tmp/copies/$(dirname "$file")"
		cp "$file" "$tmp/copies/$file"
		printf '%s"%s":"%s"' "$separator" "$file" "$tmp/copies/$file" >>"$tmp/overlay"
		separator=,
	done < <(sed -n 's|^--- a/||p' "$patch")
	echo '}}' >>"$tmp/overlay"
	if ! (cd "$tmp/copies" && GIT_CEILING_DIRECTORIES=$tmp git apply --whitespace=nowarn - 2>"$log") <"$patch"; then
		if git apply --reverse --check "$patch" 2>/dev/null; then
			echo "$name: IS APPLIED to the source already. Undo that: git apply --reverse $patch"
			return 1
		fi
		echo "$name: DOES NOT APPLY, because the code around the safeguard has changed. Make $patch anew."
		cat "$log"
		return 1
	fi
}

# build_tests compiles the tests of $package into the file $1, with further flags of go test.
# Most of the time goes into compiling, so the package is not optimised.
build_tests() {
	go test "${@:2}" -vet=off -gcflags='-N -l -dwarf=false' -ldflags='-s -w' -c -o "$1" "$package" >"$log" 2>&1
}

# run_tests runs $tests with the file $1, and with further flags.
run_tests() {
	(cd "$package" && "$@" -test.failfast -test.timeout 120s -test.run "$tests") >"$log" 2>&1 </dev/null
}

# check_without_mutant fails unless $tests pass on the unchanged product. A test that always
# fails would catch every mutant. Mutants of one package share the build, and each pass.
check_without_mutant() {
	if [ "$built_package" != "$package" ]; then
		if ! build_tests "$tmp/unchanged"; then
			echo "$name: $package DOES NOT BUILD WITHOUT THE MUTANT"
			tail -n 5 "$log"
			return 1
		fi
		built_package=$package
		: >"$tmp/passed"
	fi
	if grep -qxF -e "$tests" "$tmp/passed"; then return; fi

	if ! run_tests "$tmp/unchanged" -test.v; then
		echo "$name: $tests FAILS WITHOUT THE MUTANT"
		tail -n 20 "$log"
		return 1
	fi
	# A test passes, with this warning, if the pattern selects none of its subtests.
	if [ -z "$tests" ] || ! grep -q '^--- PASS: ' "$log" || grep -q '^testing: warning: no tests to run' "$log"; then
		echo "$name: NO TEST RUNS for '$tests': it was renamed or skipped. Correct the line 'Tests: ' in $patch."
		return 1
	fi
	echo "$tests" >>"$tmp/passed"
}

list_patches() { find . -path ./bin -prune -o -path '*/testdata/mutants/*.patch' -print | LC_ALL=C sort; }

# find_patch prints the path of the one mutant that has exactly the name $1.
find_patch() {
	local file found=()
	while read -r file; do
		if [ "${file##*/}" = "$1.patch" ]; then found+=("$file"); fi
	done < <(list_patches)
	case ${#found[@]} in
	0) echo "no mutant is named $1: see scripts/check/mutants.sh --list" >&2 && return 2 ;;
	1) echo "${found[0]}" ;;
	*) echo "several mutants are named $1: rename all but one of ${found[*]}" >&2 && return 2 ;;
	esac
}

if [ "${1:-}" = --build ]; then
	name=${3:?name the file and the mutant}
	patch=$(find_patch "$name")
	patched
	go build -overlay "$tmp/overlay" -ldflags=-s -o "$2" ./cmd/onced
	exit
fi

list='' only_apply=''
if [ "${1:-}" = --list ]; then list=yes && shift; fi
if [ "${1:-}" = --apply ]; then only_apply=yes && shift; fi
for name; do find_patch "$name" >/dev/null; done
began=$SECONDS total=0 caught=0 applied=0
built_package='' by_panic=() by_timeout=()
while read -r patch; do
	name=$(basename "$patch" .patch)
	if [ $# -gt 0 ]; then
		case " $* " in *" $name "*) ;; *) continue ;; esac
	fi
	package=${patch%/testdata/*}
	tests=$(sed -n 's/^Tests: //p' "$patch")
	what=$(sed '/^Tests: /,$d' "$patch" | paste -s -d ' ' -)
	if [ -n "$list" ]; then
		printf '%-15s %-17s %-26s %s\n' "$name" "$package" "$tests" "$what"
		continue
	fi
	total=$((total + 1))
	patched || continue
	applied=$((applied + 1))
	[ -z "$only_apply" ] || continue
	check_without_mutant || continue

	since=$SECONDS
	if ! build_tests "$tmp/test" -overlay "$tmp/overlay"; then
		echo "$name: DOES NOT BUILD. Make $patch fit the code as it is now."
		tail -n 5 "$log"
		continue
	fi
	if run_tests "$tmp/test"; then
		echo "$name: NOT CAUGHT by $tests ($what)"
		continue
	fi

	# A test that panics is printed as failed too, so the panic is looked for first.
	by=$(sed -n 's/^ *--- FAIL: \([^ ]*\).*/\1/p' "$log" | head -n 1)
	if grep -q '^panic: test timed out' "$log"; then
		by='a timeout'
		by_timeout+=("$name")
	elif grep -qE '^(panic|fatal error): ' "$log"; then
		by="a panic${by:+ in $by}"
		by_panic+=("$name")
	elif [ -z "$by" ]; then
		echo "$name: NOT CAUGHT: the tests did not end as tests do"
		tail -n 5 "$log"
		continue
	fi
	caught=$((caught + 1))
	echo "$name: caught by $by in $((SECONDS - since)) s ($what)"
done < <(list_patches)
[ -z "$list" ] || exit 0
if [ -n "$only_apply" ]; then
	echo "$applied of $total mutants apply"
	[ "$total" -gt 0 ] && [ "$applied" -eq "$total" ]
	exit
fi
[ ${#by_panic[@]} -eq 0 ] || echo "${#by_panic[@]} caught by a panic: ${by_panic[*]}"
[ ${#by_timeout[@]} -eq 0 ] || echo "${#by_timeout[@]} caught by a timeout: ${by_timeout[*]}"
echo "$caught of $total mutants caught in $((SECONDS - began)) s"
[ "$total" -gt 0 ] && [ "$caught" -eq "$total" ]
