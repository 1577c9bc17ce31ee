# Reads the output of a failed step, and prints which tests failed. It knows the reports of go test,
# unittest, node --test, Maven, the conformance suite and our scripts. The end of the output follows.
#
#   -v lines_left=N     the most lines to print
#   -v go_test=COMMAND  how this step calls go test, for a line that repeats one test; optional

function note(line) {
	if (!(line in noted)) failures[++failure_count] = line
	noted[line] = 1
}

function note_go_test(name, line) {
	note(line)
	sub(/\/.*/, "", name)
	if (go_name == "") go_name = name
}

function show(line) {
	if (lines_left-- > 0) print "    " substr(line, 1, 240)
}

{ gsub(/\033\[[0-9;]*m|\r/, "") }
NF == 0 || /^(ok|\?) +\t/ { next }
{ last[++line_count % 40] = $0 }

# go test lists the running tests after its timeout, and then prints hundreds of lines of stacks.
in_running_tests && /^\t+[A-Z]/ { note_go_test($1, "hangs: " $1 " " $2); next }
{ in_running_tests = /^\t*running tests:$/ }

/^ *--- FAIL: / { note_go_test($3, $0); messages_wanted = 2; next }
messages_wanted > 0 && /^ +[^ ]+\.go:[0-9]+: / { note($0); messages_wanted--; next }
/^(panic|fatal error): / { note($0); in_panic = 1; next }
in_panic && go_name == "" && match($0, /\.Test[A-Z][A-Za-z0-9_]*/) {
	name = substr($0, RSTART + 1, RLENGTH - 1)
	if (name != "TestMain") note_go_test(name, "first test in the stacks: " name)
}

/^FAIL\t/ {
	note($0)
	if (go_test != "" && go_name != "" && repeat == "") repeat = go_test " -count=1 -run '^" go_name "$' " $2
	go_name = ""
	messages_wanted = in_panic = 0
}

/^(FAIL|ERROR):? |^ *(not ok [0-9]|✖ )|^\[ERROR\] (  [A-Z]|.*<<< )|^    failed: |: FAILED$/ { note($0) }
/^WARNING: DATA RACE|^goleak: |^[^ ]+\.go:[0-9]+:[0-9]+: |^ci: / { note($0) }

END {
	if (repeat != "") show("repeat the first test: " repeat)
	for (i = 1; i <= failure_count; i++) {
		show(lines_left == 1 && i > 1 && i < failure_count ? "and more: see the step's output above" : failures[i])
	}

	if (lines_left > 13) lines_left = 13
	if (lines_left > 1 && line_count > 0) show("its output ends with:")
	for (i = line_count > lines_left ? line_count - lines_left + 1 : 1; i <= line_count; i++) show("| " last[i % 40])
}
