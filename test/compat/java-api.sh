#!/usr/bin/env bash
# Checks that the Java modules still have each class and member of java-api.txt, and that no
# type of that list has gained a method which a program would have to implement.
# Usage: test/compat/java-api.sh [--add]     --add puts today's API on the list, for a release
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
export LC_ALL=C

../../scripts/check/java.sh with mvn -B -q -f ../../clients/java compile
mapfile -t classes < <(find ../../clients/java/onced{,-spring}/target/classes -name '*.class' | sed 's/\.class$//' | sort | sed 's/$/.class/')
# A line is a type, with its declaration or one of its members. A nested type counts if its outer one does.
today=$(javap -protected "${classes[@]}" | sed 's/java\.lang\.//g; s/io\.github\.onced\.//g' | awk '
	/ \{$/ && !/^ / {
		match($0, /(class|interface) [^ <]+/)
		type = substr($0, RSTART, RLENGTH)
		sub(/^[a-z]+ /, "", type)
		outer = type
		nested = sub(/\$[^$]*$/, "", outer)
		shown[type] = /^public / && (!nested || shown[outer])
	}
	shown[type] && /^ .*;$|\{$/ { sub(/^ +/, ""); sub(/( \{|;)$/, ""); print type ": " $0 }' | sort -u)

if [ "${1:-}" = --add ]; then sort -u -o java-api.txt java-api.txt - <<<"$today"; fi
[ -s java-api.txt ]
{
	comm -23 java-api.txt - <<<"$today" | sed 's/^/gone: /'
	# An element of an annotation looks abstract even with a default.
	comm -13 java-api.txt - <<<"$today" | awk 'NR == FNR { if (/ extends annotation\.Annotation$/) annotation[$1]; known[$1]; next }
		/ abstract / && $1 in known && !($1 in annotation) { print "must now be implemented: " $0 }' java-api.txt -
} | awk '{ print } END { exit NR > 0 }'
