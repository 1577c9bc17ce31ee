package outcomefile

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"maps"
	"slices"
)

// newJSONLinesReader reads an object from each line.
func (f *fileSchema) newJSONLinesReader(s *lineReader) Next {
	return func() (Row, error) {
		for {
			line, err := s.peekLine()
			if err != nil {
				return Row{}, fatalReadError(s.lines+1, err)
			}
			if s.skipLine(); !decorationPattern.Match(line) {
				r := Row{Line: s.lines}
				return f.validateRow(&r, 0, f.fillRowFromJSON(&r, line))
			}
		}
	}
}

// newJSONStreamReader reads objects, and arrays of them, wherever their lines end.
func (f *fileSchema) newJSONStreamReader(lr *lineReader) Next {
	// fillRowFromJSON refuses these two, for one row only.
	lenient := []jsontext.Options{jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true)}
	in := jsontext.NewDecoder(lr, lenient...)
	countNewlines := func(text []byte) int { return bytes.Count(text, []byte("\n")) }

	return func() (Row, error) {
		for {
			lr.rowBytesLeft = maxRowBytes
			kind := in.PeekKind()
			r := Row{Line: lr.lines + 1 - countNewlines(bytes.TrimLeft(in.UnreadBuffer(), ", \t\r\n"))}
			if kind == ']' || kind == '[' && in.StackDepth() == 0 {
				if _, err := in.ReadToken(); err != nil {
					return r, fatalReadError(r.Line, err)
				}
				continue
			}

			value, err := in.ReadValue()
			if err != nil && in.StackDepth() == 0 && decorationPattern.Match(in.UnreadBuffer()) {
				if lr.rowBytesLeft > 0 && len(bytes.TrimSpace(in.UnreadBuffer())) > 0 { // a row count
					in.Reset(lr, lenient...)
					continue
				}
			}
			if err != nil {
				return r, fatalReadError(r.Line, err)
			}
			return f.validateRow(&r, countNewlines(value), f.fillRowFromJSON(&r, value))
		}
	}
}

func (f *fileSchema) fillRowFromJSON(r *Row, object []byte) error {
	var members map[string]jsontext.Value
	if err := json.Unmarshal(object, &members); err != nil {
		return fmt.Errorf("is not such an object: %w", err)
	}

	var seen []string
	for _, name := range slices.Sorted(maps.Keys(members)) {
		col, value := normalizeColumnName(name), members[name]
		if f.ignoresColumn(col) && f.keepsExtraColumns {
			r.extraColumns = append(r.extraColumns, extraColumn{name: name, json: value})
		}
		if f.ignoresColumn(col) {
			continue
		}

		if slices.Contains(seen, col) {
			return fmt.Errorf("has the member %q twice", col)
		}
		seen = append(seen, col)

		text := string(value)
		whole := len(bytes.TrimLeft(value, "-0123456789")) == 0
		if col != "response" && col != "responseomitted" && !whole && json.Unmarshal(value, &text) != nil &&
			!slices.Contains(f.optionalColumns, col) {
			return fmt.Errorf("%.40q is %.40s, neither text nor a whole number", name, text)
		}
		if err := f.set(r, col, text); err != nil {
			return fmt.Errorf("has a member %.40q; %w", name, err)
		}
	}

	if missing := f.missingColumns(seen); !f.hasVerdictColumn() && len(missing) > 0 {
		return fmt.Errorf("has no member %q", missing[0])
	}
	return nil
}
