# Reads the output of go test -v, and prints why it failed: compile errors, crashes, and
# the last lines of each test that failed. Parallel tests write long before their verdict,
# under a line that names them.

function last(name, most,    i) {
	for (i = count[name] > most ? count[name] - most : 0; i < count[name]; i++) print lines[name, i]
}

{ $0 = substr($0, 1, 400) }

/^(panic|fatal error): / && !crash { crash = 60 }
crash > 1 && !/^FAIL\t/ { crash--; print; next }
/^[^ \t]+\.go:[0-9]+:[0-9]+: / { print; next }
/^=== (RUN|CONT|NAME|PAUSE) / { test = $3; next }
/^ *--- FAIL: / { print; last($3, 60); failed = 1; next }
/^ *--- (PASS|SKIP): / { next }
/^(ok  |FAIL|\?   )\t/ {
	if ($1 == "FAIL") {
		if (!failed && !crash) last(test, 60)
		print
	}
	split("", count)
	split("", lines)
	test = ""
	failed = crash = 0
	next
}
{ lines[test, count[test]++] = $0 }
