// Package outcomefile parses the CSV, text tables and JSON that databases and spreadsheets export:
// the outcomes for onced import, the verdicts for onced resolve --from, and the three inputs of
// onced reconcile. It holds one row at a time, and refuses a key that it would have to guess.
package outcomefile

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/onced/onced/idem"
)

// Row is an outcome, with its key as the file has it.
type Row struct {
	idem.ToldOutcome
	Caller, Mode       string
	HasCaller, HasMode bool   // the column is there, even if it is empty
	Namespace          string // in the markers of Tx
	Ref                string // in a file of verdicts, in place of the key
	Line               int

	cells        [7]string     // in an export, a log or a ledger: the values of fileSchema.readColumns
	extraColumns []extraColumn // in a ledger: the other columns
}

// LineError says that a row is not an outcome. The rows after it can be read.
type LineError struct {
	Line int
	More int // lines after it that belong to the row, as after a quote that is not closed
	Why  string
}

func (e *LineError) Error() string {
	if e.More > 0 {
		return fmt.Sprintf("lines %d to %d, of which none was read: %s", e.Line, e.Line+e.More, e.Why)
	}
	return fmt.Sprintf("line %d: %s", e.Line, e.Why)
}

// Next returns the next row, and io.EOF after the last. Every error but a *LineError ends
// the file.
type Next func() (Row, error)

// fatalReadError returns an error that ends the file. Reading cannot resume, because the lines of a
// response could be mistaken for rows.
func fatalReadError(line int, err error) error {
	if err == io.EOF {
		return err
	}
	return fmt.Errorf("line %d: %v; nothing from there on was read", line, err)
}

// maxLinesAboveHeader is how many lines of text may stand above the header.
const maxLinesAboveHeader = 20

var (
	jsonStreamPattern = regexp.MustCompile(`^\s*(\[\s*([{\]]|$)|\{\s*$)`)
	// What tools print around rows: nothing, a rule, a code fence, or a count.
	decorationPattern = regexp.MustCompile(`(?i)^([-+|,;"\s]*|\x60{3}\w*\s*|[\s"(]*` +
		`(\d[\d,.]* (rows?|records?)( in set| affected| selected)?( \([\d.]+ sec\))?|` +
		`(copy|total|total rows|rows|row count|count)[:,;"\s]+\d+( rows?)?)[).,;"\s]*)$`)
	outcomeLinePattern = regexp.MustCompile(`(?i)(^|[,;|\t:])[ "]*(committed|failed|not_applied)[ "]*([,;|\t}\r\n]|$)`)
)

// Open finds out the format of a file to import, and reads its header.
func Open(r io.Reader) (Next, error) { return importSchema.openRowReader(r) }

func (f *fileSchema) openRowReader(r io.Reader) (Next, error) {
	lr, err := newLineReader(r)
	if err != nil {
		return nil, err
	}

	var titles []lineAboveHeader
	for ; len(titles) <= maxLinesAboveHeader; lr.skipLine() {
		line, err := lr.peekLine()
		if errors.Is(err, io.EOF) {
			break
		}

		switch {
		case jsonStreamPattern.Match(line):
			return f.newJSONStreamReader(lr), nil
		case err != nil:
			return nil, fatalReadError(lr.lines+1, err)
		case bytes.HasPrefix(bytes.TrimSpace(line), []byte("{")):
			return f.newJSONLinesReader(lr), nil
		case decorationPattern.Match(line):
			continue
		case f.hasVerdictColumn() && outcomeLinePattern.Match(line):
			return nil, fmt.Errorf("line %d is an outcome, and no line above it names the columns, "+
				"as in %s,verdict,response", lr.lines+1, f.requiredColumns[0])
		}

		t, err := f.newTableReader(lr, string(line))
		if err != nil {
			return nil, fmt.Errorf("line %d %w", lr.lines+1, err)
		}
		if t != nil {
			lr.skipLine()
			return t.nextRow, t.refuseRowsAboveHeader(titles)
		}
		titles = append(titles, lineAboveHeader{lr.lines + 1, string(line)})
	}

	if len(titles) == 0 {
		return nil, errors.New("the file is empty")
	}
	return nil, fmt.Errorf("the first line %w", f.missingColumnsError())
}

var columnSeparators = strings.NewReplacer("_", "", "-", "", " ", "")

// normalizeColumnName drops the letter case, quotes and separators of a column's name.
func normalizeColumnName(name string) string {
	return columnSeparators.Replace(strings.ToLower(strings.Trim(strings.TrimSpace(name), `"`)))
}

// setColumnOfImportFile sets a column of a file to import.
func (r *Row) setColumnOfImportFile(column, value string) error {
	switch trimmed := strings.TrimSpace(value); column {
	case "key":
		r.Key = value
	case "caller":
		r.Caller, r.HasCaller = value, true
	case "mode":
		r.Mode, r.HasMode = strings.ToLower(trimmed), true
	case "verdict":
		r.Verdict = strings.ToLower(trimmed)
	case "namespace":
		r.Namespace = trimmed
	case "responseomitted": // in the markers of Tx, which then have no response
	case "errorcode":
		r.ErrorCode = trimmed
	case "response":
		if trimmed != "" {
			r.Response = []byte(trimmed)
		}
	default:
		return errors.New("the columns are key, caller, mode, verdict, response and errorCode")
	}
	return nil
}

// deepestResponse allows for the three levels of JSON that the call adds around a response.
const deepestResponse = idem.MaxDepth - 3

func jsonNestingDepth(value []byte) (deepest int) {
	for in := jsontext.NewDecoder(bytes.NewBuffer(value)); ; deepest = max(deepest, in.StackDepth()) {
		if _, err := in.ReadToken(); err != nil {
			return deepest
		}
	}
}

var errNotUTF8 = errors.New("the text is not UTF-8: export it as UTF-8 (in Excel: CSV UTF-8)")

// checkImportRow refuses what a node would refuse, and names that no guard would ask for.
func (r *Row) checkImportRow() error {
	switch {
	case strings.ContainsRune(r.Key+" "+r.Caller, utf8.RuneError):
		return errNotUTF8
	case strings.ContainsFunc(r.Key+r.Caller, unicode.IsControl):
		return errors.New("the key or the caller has a control character")
	case r.Key != strings.TrimSpace(r.Key) || r.Caller != strings.TrimSpace(r.Caller):
		return errors.New("the key or the caller begins or ends with white space: remove it")
	}
	return r.checkOutcome()
}

// checkOutcome refuses the outcome of work that ran, if a node would refuse it.
func (r *Row) checkOutcome() error {
	switch {
	case !utf8.Valid(r.Response):
		return errNotUTF8
	case r.Response != nil && !r.Response.IsValid():
		return errors.New("response is not JSON: put text in double quotes")
	case len(r.Response) > idem.MaxResponseBytes:
		return errors.New("response is larger than any namespace keeps (1 MiB of encoded JSON): leave it out, and the verdict alone is recorded")
	case r.Verdict != "committed" && r.Verdict != "failed":
		return errors.New("verdict must be committed or failed")
	case r.Verdict == "committed" && r.ErrorCode != "":
		return errors.New("errorCode is not allowed with verdict committed")
	}
	if err := idem.CheckErrorCode(r.ErrorCode); r.ErrorCode != "" && err != nil {
		return errors.New(err.Detail)
	}
	if jsonNestingDepth(r.Response) > deepestResponse {
		return fmt.Errorf("response nests deeper than %d levels", deepestResponse)
	}
	return nil
}

// validateRow returns r. If err is set or r fails the schema's check, it also returns a *LineError.
// more is LineError.More.
func (f *fileSchema) validateRow(r *Row, more int, err error) (Row, error) {
	if err == nil {
		err = f.check(r)
	}
	if err != nil {
		return *r, &LineError{r.Line, more, err.Error()}
	}
	return *r, nil
}
