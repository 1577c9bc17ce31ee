#!/usr/bin/env bash
# Checks the format of all Java, compiles the modules of clients/java with warnings as errors,
# and runs their tests against a real onced and PostgreSQL.
# Usage: scripts/check/java.sh                  everything; ONCED_LONG=1 repeats the tests of onced-spring on Boot 3.5
#        scripts/check/java.sh format           rewrites the sources in the usual format
#        scripts/check/java.sh mvn ARGUMENT...  Maven in clients/java, as in: mvn -pl onced test -Dtest=OnceTest
#        scripts/check/java.sh with COMMAND...  any command, with a JDK and Maven on the PATH
#        scripts/check/java.sh classpath        compiles the client, and prints what a program needs to use it
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

"$root/scripts/install/require-runtimes.sh" java
export MAVEN_OPTS=${MAVEN_OPTS:--XX:TieredStopAtLevel=1 -XX:+UseSerialGC}

maven() { "$root/scripts/install/postgres.sh" mvn -B --no-transfer-progress -f "$root/clients/java" "$@"; }

# Spotless sees only the files below its pom, so it gets a copy at the top.
spotless() {
	local pom=$root/.spotless-$$.xml code=0
	cp "$root/clients/java/pom.xml" "$pom"
	mvn -B -q -N -f "$pom" -Dspotless.index="$root/clients/java/target/spotless-all" "spotless:$1" || code=$?
	rm -f "$pom"
	return "$code"
}

# The tests start these programs. One that is named already is not built.
programs() {
	built=$(mktemp -d)
	trap 'rm -rf "$built"' EXIT
	trap 'exit 130' INT TERM HUP
	[ -n "${ONCED_BIN:-}" ] || go build -C "$root" -o "$built/onced" ./cmd/onced
	[ -n "${ONCED_VECTORS:-}" ] || go build -C "$root" -o "$built/vectors" ./clients/vectors
	export ONCED_BIN=${ONCED_BIN:-$built/onced} ONCED_VECTORS=${ONCED_VECTORS:-$built/vectors}
}

case ${1:-} in
'')
	spotless check || { echo "java.sh: to mend the format, run scripts/check/java.sh format" >&2 && exit 1; }
	programs
	maven verify
	[ "${ONCED_LONG:-}" != 1 ] || maven test -Pboot3 -pl onced-spring -am -Dtest='io/github/onced/spring/**/*Test' -Dsurefire.failIfNoSpecifiedTests=false
	;;
format) spotless apply ;;
mvn) programs && maven "${@:2}" ;;
with) exec "${@:2}" ;;
classpath)
	target=$root/clients/java/onced/target
	mvn -B -q -f "$root/clients/java/onced" compile dependency:build-classpath -DincludeScope=runtime -Dmdep.outputFile="$target/libraries" >&2
	echo "$target/classes:$(<"$target/libraries")"
	;;
*) echo "usage: scripts/check/java.sh [format | mvn ARGUMENT... | with COMMAND... | classpath]" >&2 && exit 2 ;;
esac
