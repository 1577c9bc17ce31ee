package outcomefile

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

// readVerdictsAsText returns the rows and the errors of a file, separated by bars.
func readVerdictsAsText(file string) string {
	next, err := OpenVerdicts(strings.NewReader(file))
	var all []string
	for err == nil {
		var row Row
		row, err = next()
		if wrong, ok := errors.AsType[*LineError](err); ok {
			all, err = append(all, wrong.Error()), nil
		} else if err == nil {
			all = append(all, strings.TrimSpace(fmt.Sprint(row.Ref, " ", row.Verdict, " ", string(row.Response))))
		}
	}
	if !errors.Is(err, io.EOF) {
		all = append(all, err.Error())
	}
	return strings.Join(all, "|")
}

func TestVerdictFilesAreReadInCommonFormats(t *testing.T) {
	const want = `r1 committed {"a":1,"b":2}|r2 not_applied|r3`
	for name, file := range map[string]string{
		"clean":               "ref,verdict,response,key\nr1,committed,\"{\"\"a\"\":1,\"\"b\"\":2}\",k\nr2,not_applied,,k\nr3,,,k\n",
		"a German Excel":      "\ufeffsep=;\r\nRef;Verdict;Response;key;key\r\nr1;Committed;\"{\"\"a\"\":1,\"\"b\"\":2}\";1,2E+19;M\xfcller\r\nr2;Not applied;;#NAME?;\r\nr3;;;;\r\n;;;;\r\n",
		"a ledger's columns":  "Outage\n\n\"Amount, EUR\",,ref,verdict,response\n\"1,5\",x,r1,committed,\"{\"\"a\"\":1,\"\"b\"\":2}\"\n2,,r2,not-applied,NULL\n3,,r3,NULL,\n",
		"without empty cells": "ref\tverdict\tresponse\tkey\nr1\tcommitted\t{\"a\":1,\"b\":2}\ta\\\\b\nr2\tnot_applied\nr3\n",
		"JSON":                `[{"ref":"r1","verdict":"committed","response":{"a":1,"b":2},"amount":1.5},{"ref":"r2","verdict":"not_applied","response":null},{"ref":"r3","verdict":null}]`,
	} {
		if got := readVerdictsAsText(file); got != want {
			t.Errorf("the verdict file %q is read as %s, want %s", name, got, want)
		}
	}
}

func TestVerdictFileErrorsNameTheLineAndCause(t *testing.T) {
	const header = "ref,verdict,response\n"
	for file, want := range map[string]string{
		header + "r1,#N/A,\n":               `line 2: the verdict is "#n/a"`,
		header + "r1,not_applied,7\n":       "line 2: not_applied takes no response",
		header + "r1,committed,ok\n":        "line 2: response is not JSON",
		header + "r1,committed,1.23E+19\n":  "line 2: the response 1.23E+19 looks like a spreadsheet's rounded number",
		header + "r1,committed":             "line 2: wrong number of fields",
		header + "r1,failed,,more\n":        "line 2: wrong number of fields",
		"key,verdict\norder-0001,failed\n":  "line 1 must name the columns, ref and verdict",
		"ref,verdict,verdict\nr1,failed,\n": `names the column "verdict" twice`,
		"r1,not_applied,\n":                 "line 1 is an outcome, and no line above it names the columns, as in ref,verdict,response",
	} {
		if got := readVerdictsAsText(file); !strings.Contains(got, want) {
			t.Errorf("the verdict file %q is read as %s, want the error %q", file, got, want)
		}
	}
}

func FuzzVerdicts(f *testing.F) {
	f.Add("ref,verdict,response,\"a,b\"\nr1,committed,\"{}\",x\nr2\n")
	f.Add(`{"ref":"r1","verdict":"not applied","x":[]}`)
	f.Fuzz(func(t *testing.T, file string) {
		next, err := OpenVerdicts(strings.NewReader(file))
		for rows := 0; err == nil; rows++ {
			var row Row
			row, err = next()
			if rows > len(file) || err == nil && row.Verdict == "not_applied" && row.Response != nil {
				t.Fatalf("row %d is %+v, want no response with not_applied, and no more rows than bytes", rows, row)
			}
			if _, ok := errors.AsType[*LineError](err); ok {
				err = nil
			}
		}
	})
}
