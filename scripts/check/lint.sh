#!/usr/bin/env bash
# Lints the Python, TypeScript and JavaScript files that were added after 946f7a5: ruff
# and eslint read all of them, mypy and tsc those that are not tests. The older files are
# listed in test/lint/older.txt, and have their checks in scripts/check/clients.sh.
# Usage: scripts/check/lint.sh [python|node]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

if ! git ls-files --error-unmatch scripts/check/lint.sh >/dev/null 2>&1; then
	echo "lint: Git lists the files to check: run this in a clone of onced" >&2
	exit 1
fi

failed=0

# added PATTERN...: the new files, committed or not. dist is generated.
added() {
	local file
	git ls-files --cached --others --exclude-standard -- "$@" | { grep -v -x -F -f test/lint/older.txt || true; } | while read -r file; do
		if [[ -f $file && $file != */dist/* ]]; then echo "$file"; fi
	done
}
without_tests() { grep -v -E '(^|/)(tests?|testdata)/|(^|/)test_[^/]*$|[._]test\.[a-z]+$' || true; }

lint_python() {
	local tools files folder
	mapfile -t files < <(added '*.py')
	echo "lint: ${#files[@]} Python files"
	[ ${#files[@]} -gt 0 ] || return 0
	tools=$(scripts/install/tools.sh python)
	"$tools/bin/ruff" check --quiet --no-cache --config test/lint/ruff.toml "${files[@]}" || failed=1
	# By folder, because two programs may have modules of the same name.
	for folder in $(added '*.py' | without_tests | xargs -r dirname | sort -u); do
		mapfile -t files < <(added ":(glob)$folder/*.py" | without_tests)
		MYPYPATH=clients/python "$tools/bin/mypy" --config-file test/lint/mypy.ini --cache-dir bin/mypy --no-error-summary "${files[@]}" || failed=1
	done
}

lint_node() {
	local tools files
	mapfile -t files < <(added '*.'{js,mjs,cjs,ts,tsx,mts,cts})
	echo "lint: ${#files[@]} TypeScript and JavaScript files"
	[ ${#files[@]} -gt 0 ] || return 0
	tools=$(scripts/install/tools.sh node)/node_modules
	NODE_PATH=$tools "$tools/.bin/eslint" --config test/lint/eslint.config.cjs --max-warnings 0 "${files[@]}" || failed=1
	mapfile -t files < <(added '*.'{ts,tsx,mts,cts} | without_tests)
	[ ${#files[@]} -gt 0 ] || return 0
	mkdir -p bin/tsc
	cat >bin/tsc/tsconfig.json <<-JSON
		{
		  "extends": "../../test/lint/tsconfig.json",
		  "compilerOptions": {"typeRoots": ["$tools/@types"]},
		  "files": [$(printf '"../../%s",' "${files[@]}")]
		}
	JSON
	# typescript-eslint needs the compiler API of TypeScript 6, which therefore has the plain name.
	"$tools/typescript7/bin/tsc" -p bin/tsc || failed=1
}

case ${1:-} in
python | node) "lint_$1" ;;
"")
	lint_python
	lint_node
	;;
*)
	echo "usage: scripts/check/lint.sh [python|node]" >&2
	exit 2
	;;
esac
exit "$failed"
