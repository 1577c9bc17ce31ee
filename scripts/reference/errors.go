package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// explained is one code of onced explain -o json.
type explained struct {
	Code, Meaning, Next   string
	Status, ExitCode      int
	Retryable, SafeNewKey bool
}

func writeErrors(p *page, onced program, code source) error {
	out, err := onced.output("explain", "-o", "json")
	if err != nil {
		return err
	}
	var all struct{ Codes []explained }
	if err := json.Unmarshal([]byte(out), &all); err != nil {
		return err
	}
	p.add("# Errors and exit codes",
		"The `type` of a problem is `https://onced.dev/problems/CODE`: a name, not a page. `onced explain CODE` prints the\n"+
			"texts below. [HTTP API](../API.md#errors) explains `retryable` and `safeNewKey`.",
		"## Answers of a node")
	p.table("code", "status", "retryable", "safeNewKey", "exit code")
	for _, e := range all.Codes {
		p.row(codeLink(e.Code), strconv.Itoa(e.Status), yesNo(e.Retryable), yesNo(e.SafeNewKey), strconv.Itoa(e.ExitCode))
	}
	gateways, err := gatewayProblems(code)
	if err != nil {
		return err
	}
	p.add("## Answers of a gateway", "The first caller gets `idempotency_uncertain` with 502 or 504\n"+
		"([when](../gateways.md#what-an-answer-does-to-the-key)). After any 503 the same request can succeed later.")
	p.table("code", "status")
	for _, e := range gateways {
		p.row(codeLink(e.Code), strconv.Itoa(e.Status))
		if !slices.ContainsFunc(all.Codes, func(known explained) bool { return known.Code == e.Code }) {
			all.Codes = append(all.Codes, e)
		}
	}
	p.add(exitCodes, "## What each code means")
	for _, e := range all.Codes {
		p.add("### "+e.Code, plain(e.Meaning), plain(e.Next))
	}
	return nil
}

func codeLink(code string) string { return fmt.Sprintf("[`%s`](#%[1]s)", code) }

// gatewayProblems reads the table problemText of package gateway. The meaning of a code
// is the comment of its constant.
func gatewayProblems(code source) (problems []explained, err error) {
	statuses := map[string]int{}
	for status := 400; status < 600; status++ {
		statuses["Status"+strings.ReplaceAll(http.StatusText(status), " ", "")] = status
	}
	table := code.declaration("problemText", "gateway")
	if table == nil {
		return nil, errors.New("package gateway has no table problemText")
	}
	for _, row := range find[*ast.KeyValueExpr](table) {
		name := lastName(row.Key)
		constant, status := code.declaration(name, "idem", "gateway"), find[*ast.SelectorExpr](row.Value)
		if constant == nil || len(status) == 0 || statuses[status[0].Sel.Name] == 0 {
			return nil, fmt.Errorf("cannot read the row %s of problemText", name)
		}
		comment := constant.Doc.Text()
		for _, d := range find[*ast.GenDecl](code["gateway"]...) {
			if len(d.Specs) == 1 && d.Specs[0] == constant {
				comment = d.Doc.Text()
			}
		}
		problems = append(problems, explained{
			Code: text(constant.Values[0]), Status: statuses[status[0].Sel.Name], Meaning: strings.Replace(comment, name, "This", 1),
		})
	}
	return problems, nil
}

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
| 10 | done, but the answer could not be written. Standard error has the token of a claim |
| 130 | interrupted |

[onced exec](../gateways.md#onced-exec) has codes of its own.

## Exit codes of a server

| code | what happened | do |
|---|---|---|
| 0 | stopped by a signal, gracefully | nothing |
| 1 | an internal error, or the HTTP port failed | read the last line, restart, report it |
| 70 | halted: damaged data, an unknown log entry, or a state that differs from the leader's | keep its data: see [A damaged node](../OPERATIONS.md#a-damaged-node) |
| 71 | a write to the disk failed or hung | repair the disk, and restart |
| 78 | refused to start: wrong settings, a busy port, or a data directory that is in use, another node's, emptied or an old copy. Or the node was removed, or its cluster was restored elsewhere | correct what the last line names. Never answer it with an empty directory |
| 130 | a second signal | nothing is lost |`
