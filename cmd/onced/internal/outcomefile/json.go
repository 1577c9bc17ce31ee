package outcomefile

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// jsonLines reads an object from each line.
func (k *kind) jsonLines(s *source) Next {
	return func() (Row, error) {
		for {
			line, err := s.peek()
			if err != nil {
				return Row{}, ended(s.lines+1, err)
			}
			if s.skip(); !decoration.Match(line) {
				r := Row{Line: s.lines}
				return k.checked(&r, 0, k.setMembers(&r, line))
			}
		}
	}
}

// jsonValues reads objects, and arrays of them, wherever their lines end.
func (k *kind) jsonValues(s *source) Next {
	// setMembers refuses these two, for one row only.
	lenient := []jsontext.Options{jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true)}
	in := jsontext.NewDecoder(s, lenient...)
	ends := func(text []byte) int { return bytes.Count(text, []byte("\n")) }
	return func() (Row, error) {
		for {
			s.room = maxRow
			kind := in.PeekKind()
			r := Row{Line: s.lines + 1 - ends(bytes.TrimLeft(in.UnreadBuffer(), ", \t\r\n"))}
			if kind == ']' || kind == '[' && in.StackDepth() == 0 {
				if _, err := in.ReadToken(); err != nil {
					return r, ended(r.Line, err)
				}
				continue
			}
			value, err := in.ReadValue()
			if err != nil && in.StackDepth() == 0 && decoration.Match(in.UnreadBuffer()) {
				if s.room > 0 && len(bytes.TrimSpace(in.UnreadBuffer())) > 0 { // a row count
					in.Reset(s, lenient...)
					continue
				}
			}
			if err != nil {
				return r, ended(r.Line, err)
			}
			return k.checked(&r, ends(value), k.setMembers(&r, value))
		}
	}
}

func (k *kind) setMembers(r *Row, object []byte) error {
	var members map[string]jsontext.Value
	if err := json.Unmarshal(object, &members); err != nil {
		return fmt.Errorf("is not such an object: %w", err)
	}
	var seen []string
	for _, name := range slices.Sorted(maps.Keys(members)) {
		col, value := column(name), members[name]
		if k.ignores(col) && k.further {
			r.further = append(r.further, member{name: name, json: value})
		}
		if k.ignores(col) {
			continue
		}
		if slices.Contains(seen, col) {
			return fmt.Errorf("has the member %q twice", col)
		}
		seen = append(seen, col)
		text := string(value)
		whole := len(bytes.TrimLeft(value, "-0123456789")) == 0
		if col != "response" && col != "responseomitted" && !whole && json.Unmarshal(value, &text) != nil {
			return fmt.Errorf("%.40q is %.40s, neither text nor a whole number", name, text)
		}
		if err := k.set(r, col, text); err != nil {
			return fmt.Errorf("has a member %.40q; %w", name, err)
		}
	}
	if missing := k.lacks(seen); !k.hasVerdicts() && len(missing) > 0 {
		return fmt.Errorf("has no member %q", missing[0])
	}
	return nil
}
