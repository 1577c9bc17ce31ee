package outcomefile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"golang.org/x/text/encoding/unicode"
)

// readRowsAsText returns a line for each row and each error.
func readRowsAsText(r io.Reader) string {
	next, err := Open(r)
	var b strings.Builder
	for err == nil {
		var row Row
		if row, err = next(); err == nil {
			if _ = row.Response.Compact(); string(row.Response) == "null" {
				row.Response = nil
			}
			fmt.Fprintf(&b, "%s/%s/%s/%s/%s\n", row.Key, row.Caller, row.Verdict, []byte(row.Response), row.ErrorCode)
		} else if _, ok := errors.AsType[*LineError](err); ok {
			fmt.Fprintln(&b, err)
			err = nil
		}
	}
	if err != io.EOF {
		fmt.Fprintln(&b, "END", err)
	}
	return b.String()
}

// The files are one table, as psql and sqlite3 wrote it.
func TestAllExportFormatsGiveTheSameRows(t *testing.T) {
	const want = "order-0001/7/committed/{\"id\":1,\"note\":\"Zoë; a|b\"}/\n007/ann/failed//declined\nq+/Z==/7/committed/\"ok\"/\n"
	files, _ := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatal("no exports")
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text := string(b)
		little, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
		big, _ := unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder().String(text)
		for form, saved := range map[string]string{
			"as it is": text, "BOM": "\ufeff" + text, "UTF-16LE": little, "UTF-16BE": big,
			"CRLF": strings.ReplaceAll(text, "\n", "\r\n"), "CR": strings.ReplaceAll(text, "\n", "\r"),
			"title": "Payments of May,,\n\n" + text, "count": text + "\n(3 rows)\n", "no last line end": strings.TrimRight(text, "\n"),
		} {
			if got := readRowsAsText(iotest.HalfReader(strings.NewReader(saved))); got != want {
				t.Errorf("%s, %s, is read as\n%swant\n%s", file, form, got, want)
			}
		}
	}
}

const header = "key,verdict,response\n"

var sampleFiles = map[string]string{
	header + "a,failed," + strings.Repeat("[", 62) + strings.Repeat("]", 62): "line 2: response nests deeper",

	"verdict, key, response\nfailed, a, \"[1,2]\"\nfailed, b, ": "a//failed/[1,2]/\nb//failed//\n",
	"KEY;Verdict;Error Code;\n;;;\nAb;FAILED;x;\n":              "Ab//failed//x\n",
	"key\tverdict\tresponse\na\tfailed\tNULL\n":                 "a//failed//\n",
	"key\tverdict\tresponse\na\tfailed\t\"[1,2]\"\n":            "a//failed/[1,2]/\n",
	`{"key":12345678901234567890,"verdict":"failed"}`:           "12345678901234567890//failed//\n",
	header + "1.23E+15,failed,\n":                               "line 2: the key 1.23E+15 looks like",
	"key;caller;verdict\na;1,2E+15;failed":                      "line 2: the caller 1,2E+15 looks like",
	"key\tverdict\na\\\\b\tfailed\n":                            `line 2: the key has \\`,
	"key,caller,verdict\na,#N/A,failed":                         "line 2: the caller #N/A looks like",
	header + "#NAME?,failed,\n":                                 "line 2: the key #NAME? looks like",
	header + "#1001,failed,\n":                                  "#1001//failed//\n",
	header + "a ,failed,\n":                                     "line 2: the key or the caller begins or ends",
	header + "Zo\xeb,failed,\n":                                 "line 2: the text is not UTF-8",
	header + "order-0001\n":                                     "line 2: wrong number of fields",
	"key,verdict,Key\n":                                         `END line 1 names the column "key" twice`,
	"a,failed,\n" + header:                                      "END line 1 is an outcome",
	"[\n\n{\"key\":1.5},\n{}]":                                  "line 3: \"key\" is 1.5, neither text nor a whole number\nline 4: verdict",
	`[{"key":"a","verdict":"failed"}`:                           "a//failed//\nEND line 1",
	header + "a,failed,\"{}\nb,failed,\"{\"\"i\"\":8}\"":        "lines 2 to 3, of which none was read: ",
	header + "a,failed,\"{}\nb,failed,\nc,failed,\n":            "lines 2 to 4, of which none was read: ",
	header + "a,failed,\"{\nb,failed,\"\n":                      "lines 2 to 3, of which none was read: ",
	header + "a,failed,{\"\n":                                   "line 2: response is not JSON",
}

func TestARowIsReadOrItsFaultIsNamed(t *testing.T) {
	for text, want := range sampleFiles {
		if got := readRowsAsText(strings.NewReader(text)); !strings.HasPrefix(got, want) {
			t.Errorf("the outcome file %q is read as %q, want that to begin with %q", text, got, want)
		}
	}
}

func TestOversizedRowStopsReadingAtOnce(t *testing.T) {
	// The JSON decoder copies its buffer onto itself for each line. That costs nothing, except
	// under the race detector, where short lines take minutes.
	numbers := strings.Repeat("1234567,", 500) + "\n"
	for begin, filler := range map[string]string{header + `a,failed,"`: "b,failed,\n", header: "x", "\n{\"key\":\"": "x", "[\n{\"response\":[": numbers} {
		r := strings.NewReader(begin + strings.Repeat(filler, 3*maxRowBytes/len(filler)))
		if got := readRowsAsText(r); !strings.HasPrefix(got, "END line 2: ") || !strings.Contains(got, "2 MiB") || r.Len() < maxRowBytes {
			t.Errorf("a long row after %q: got %.200q with %d bytes unread, want an early end at line 2 that names 2 MiB",
				begin, got, r.Len())
		}
	}
}

func TestRowLimitAppliesToEachElementOfAJSONArray(t *testing.T) {
	row := `{"key":"a","verdict":"failed"` + strings.Repeat(" ", maxRowBytes/4) + "}"
	if got := readRowsAsText(strings.NewReader("[" + strings.Repeat(row+",", 5) + row + "]")); got != strings.Repeat("a//failed//\n", 6) {
		t.Errorf("an array on one line longer than the row limit is read as %.300q, want its 6 rows", got)
	}
}

// Reading ends, and a key is text of the file unless that has escapes or is UTF-16.
func FuzzOpen(f *testing.F) {
	for text := range sampleFiles {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		next, err := Open(strings.NewReader(text))
		literal := !strings.ContainsAny(text, "\\\x00\ufffd") && !strings.Contains(text, `""`)
		for n := 0; err == nil; n++ {
			var row Row
			if row, err = next(); n > len(text) || err == nil && literal && !strings.Contains(text, row.Key) {
				t.Fatalf("row %d has the key %q, want a key from the file, and no more rows than bytes", n, row.Key)
			}
			if _, ok := errors.AsType[*LineError](err); ok {
				err = nil
			}
		}
	})
}
