#!/usr/bin/env bash
# Compiles the consumer with this tree's Java client into a folder, and prints its class path.
# It writes nothing into the tree, so that several runs can share one.
# Usage: test/system/path/consumer/build.sh FOLDER
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
into=${1:?usage: test/system/path/consumer/build.sh FOLDER}
client=../../../../clients/java

mkdir -p "$into"
mvn -B -q dependency:build-classpath -Dmdep.outputFile="$into/for-compiler" >&2
mvn -B -q dependency:build-classpath -DincludeScope=runtime -Dmdep.outputFile="$into/libraries" >&2
mapfile -t sources < <(find $client/onced{,-spring}/src/main/java -name '*.java' -not -path '*/onced/test/*')
javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -parameters -proc:none -Xlint:all,-path,-classfile -Werror -encoding UTF-8 \
	-cp "$(cat "$into/for-compiler")" -d "$into/classes" Consumer.java "${sources[@]}" >&2
echo "$into/classes:$(realpath -m . $client/onced{,-spring}/src/main/resources | tr '\n' :)$(cat "$into/libraries")"
