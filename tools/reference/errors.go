package main

import (
	"fmt"
	"strconv"

	"github.com/onced/onced/internal/errcode"
)

func writeErrors(p *page, _ oncedProgram, _ sourceFiles) error {
	p.add("# Errors and exit codes",
		"The `type` of a problem is `https://onced.dev/problems/CODE`: a name, not a page. A gateway can\n"+
			"[link to your own documentation](gateway.md#link-errors-to-your-documentation) instead, "+
			"so programs should read `code`.\n"+
			"`onced explain CODE` prints the texts below. [HTTP API](api.md#errors) explains `retryable` and `safeNewKey`.",
		"## Responses of a node")
	p.table("code", "status", "retryable", "safeNewKey", "exit code")
	for _, e := range errcode.All {
		if e.Node != nil {
			p.row(codeLink(string(e.Code)), strconv.Itoa(e.Node.Status), yesNo(e.Code.Retryable()),
				yesNo(e.Code.SafeNewKey()), strconv.Itoa(e.Exit))
		}
	}

	p.add("## Responses of a gateway", "The first caller gets `idempotency_uncertain` with 502 or 504\n"+
		"([when](gateway.md#without-a-complete-response)). After any 503 the same request can succeed later.")
	p.table("code", "status")
	for _, e := range errcode.All {
		if e.Guard != nil {
			p.row(codeLink(string(e.Code)), strconv.Itoa(e.Guard.Status))
		}
	}

	p.add(exitCodes, "## What each code means")
	for _, e := range errcode.All {
		p.add("### "+string(e.Code), escapeMarkdown(e.Causes), escapeMarkdown(e.Remedy))
	}
	return nil
}

func codeLink(code string) string { return fmt.Sprintf("[`%s`](#%[1]s)", code) }

const exitCodes = `## Exit codes

| code | meaning |
|---|---|
| 0 | done, or replayed |
| 1 | an internal error, or a failed check |
| 2 | a mistake in the command line |
| 3 | unavailable |
| 4 | not found |
| 5 | conflict |
| 6 | in flight |
| 7 | uncertain, or held |
| 8 | denied, or over quota |
| 9 | expired |
| 10 | done, but the output could not be written. Standard error has the token of a claim |
| 130 | interrupted |

[onced exec](../code/exec.md) has codes of its own.

## Exit codes of a server

| code | what happened | do |
|---|---|---|
| 0 | stopped by a signal, gracefully | nothing |
| 1 | an internal error, or the HTTP port failed | read the last line, restart, report it |
| 70 | halted: damaged data, an unknown log entry, or a state that differs from the leader's | keep its data: see [A damaged node](../repair/node.md#a-damaged-node) |
| 71 | the disk failed or hung, or a leadership transfer is stuck | repair the disk if the last line blames it, and restart |
| 78 | refused to start: wrong settings, a busy port, or a data directory that is in use, another node's, emptied or an old copy. Or the node was removed, or its cluster was restored elsewhere | correct what the last line names. Never fix it with an empty directory |
| 130 | a second signal | nothing is lost |`
