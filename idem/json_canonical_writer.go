package idem

import (
	"bytes"
	"encoding/json/jsontext"
	"slices"
	"strconv"
)

// maxPlainDigits is the largest number of digits of a plain number with a fraction. A
// float64 keeps any 15 digits, so the shortest form is the number itself without
// trailing zeros.
const maxPlainDigits = 15

// appendCanonical appends the canonical form of v, in one pass. If v has none, ok is false and
// dst is unchanged, and the library must create the error.
func appendCanonical(dst, v []byte) (form []byte, ok bool) {
	w := canonicalJSONWriter{plainJSONScanner: plainJSONScanner{v: v}, out: slices.Grow(dst, len(v)+len(v)/16)} // with space for sorting
	end := w.writeValue(w.skipSpace(0), 0)
	if end < 0 || w.skipSpace(end) != len(v) {
		return dst, false
	}
	return w.out, true
}

// canonicalJSONWriter parses JSON and writes its canonical form at the same time. It copies the
// strings and numbers that are plain, and lets the library rewrite each of the others.
type canonicalJSONWriter struct {
	plainJSONScanner
	out      []byte
	unquoted []byte // the sort keys of names that are not plain; the space after them is for other strings
}

// writeValue writes the value at i.
func (w *canonicalJSONWriter) writeValue(i, depth int) int {
	switch c := w.byteAt(i); c {
	case '{':
		return w.writeObject(i, depth)
	case '[':
		return w.writeArray(i, depth)
	case '"', 't', 'f', 'n':
		end := w.plainJSONScanner.skipValue(i, depth)
		if end >= 0 {
			w.out = append(w.out, w.v[i:end]...)
		} else if c == '"' {
			kept := len(w.unquoted)
			end = w.rewriteString(i)
			w.unquoted = w.unquoted[:kept]
		}
		return end
	default:
		return w.writeNumber(i)
	}
}

// rewriteString writes the string at i, whatever escapes it has, and appends its text to w.unquoted.
func (w *canonicalJSONWriter) rewriteString(i int) int {
	end, kept := skipJSONString(w.v, i)+1, len(w.unquoted)
	if end > len(w.v) {
		return -1
	}
	var err error
	if w.unquoted, err = jsontext.AppendUnquote(w.unquoted, w.v[i:end]); err != nil {
		return -1
	}
	w.out, _ = jsontext.AppendQuote(w.out, w.unquoted[kept:]) // cannot fail: the text is valid UTF-8
	return end
}

func (w *canonicalJSONWriter) writeArray(i, depth int) int {
	if depth >= MaxDepth {
		return -1
	}
	w.out = append(w.out, '[')
	if i = w.skipSpace(i + 1); w.byteAt(i) == ']' {
		w.out = append(w.out, ']')
		return i + 1
	}
	for {
		if i = w.writeValue(i, depth+1); i < 0 {
			return -1
		}
		i = w.skipSpace(i)
		c := w.byteAt(i)
		if c != ',' && c != ']' {
			return -1
		}
		w.out = append(w.out, c)
		if c == ']' {
			return i + 1
		}
		i = w.skipSpace(i + 1)
	}
}

// writtenMember is a member in the output.
type writtenMember struct {
	sortKey    []byte // its bytes sort as the name does in UTF-16
	start, end int
}

// sortsBefore reports whether the sort key p is before q. Most names differ in their first byte.
func sortsBefore(p, q []byte) bool {
	if len(p) > 0 && len(q) > 0 && p[0] != q[0] {
		return p[0] < q[0]
	}
	return string(p) < string(q)
}

// writeObject writes the members in their order, and sorts them at the end if necessary.
func (w *canonicalJSONWriter) writeObject(i, depth int) int {
	if depth >= MaxDepth {
		return -1
	}
	w.out = append(w.out, '{')
	if i = w.skipSpace(i + 1); w.byteAt(i) == '}' {
		w.out = append(w.out, '}')
		return i + 1
	}

	members := make([]writtenMember, 0, 16)
	sorted := true // while the names are sorted, no two can be equal
	for {
		members = append(members, writtenMember{})
		m := &members[len(members)-1]
		m.start = len(w.out)
		if m.sortKey, i = w.writeName(i); i < 0 {
			return -1
		}
		sorted = sorted && (len(members) == 1 || sortsBefore(members[len(members)-2].sortKey, m.sortKey))

		if i = w.skipSpace(i); w.byteAt(i) != ':' {
			return -1
		}
		w.out = append(w.out, ':')
		if i = w.writeValue(w.skipSpace(i+1), depth+1); i < 0 {
			return -1
		}
		m.end = len(w.out)

		i = w.skipSpace(i)
		c := w.byteAt(i)
		if c != ',' && c != '}' {
			return -1
		}
		if c == '}' && !sorted {
			order := appendOrderByName(make([]int, 0, 16), members)
			if order == nil {
				return -1
			}
			w.rewriteMembersInOrder(members, order)
		}
		w.out = append(w.out, c)
		if c == '}' {
			return i + 1
		}
		i = w.skipSpace(i + 1)
	}
}

// writeName writes the member name at i.
func (w *canonicalJSONWriter) writeName(i int) (sortKey []byte, end int) {
	if end = w.skipMemberName(i); end >= 0 {
		w.out = append(w.out, w.v[i:end]...)
		return w.v[i+1 : end-1], end
	}
	if w.byteAt(i) != '"' {
		return nil, -1
	}

	kept := len(w.unquoted)
	end = w.rewriteString(i)
	sortKey = w.unquoted[kept:]
	// UTF-8 sorts as UTF-16 does, except that U+E000 to U+FFFF must follow the surrogate pairs. Only those
	// characters have the bytes EE and EF, which become FE and FF, and so follow the first byte of any other.
	for k, c := range sortKey {
		if c == 0xee || c == 0xef {
			sortKey[k] = c | 0xf0
		}
	}
	return sortKey, end
}

// appendOrderByName appends the indexes of members to the empty order, sorted by name. It returns nil if there is a duplicate name.
func appendOrderByName(order []int, members []writtenMember) []int {
	few := len(members) <= plainMembers // for those, an insertion sort is faster than the library's
	for i := range members {
		order = append(order, i)
		for j := i; few && j > 0 && sortsBefore(members[i].sortKey, members[order[j-1]].sortKey); j-- {
			order[j-1], order[j] = i, order[j-1]
		}
	}
	if !few {
		slices.SortFunc(order, func(p, q int) int { return bytes.Compare(members[p].sortKey, members[q].sortKey) })
	}

	for i := 1; i < len(order); i++ {
		if bytes.Equal(members[order[i-1]].sortKey, members[order[i]].sortKey) {
			return nil
		}
	}
	return order
}

// rewriteMembersInOrder rewrites the members at the end of the output in this order. It moves the longest
// member in place, because that is often nearly the whole document.
func (w *canonicalJSONWriter) rewriteMembersInOrder(members []writtenMember, order []int) {
	longest := &members[0]
	for i := range members {
		if m := &members[i]; m.end-m.start > longest.end-longest.start {
			longest = m
		}
	}

	out, begin, end, before := w.out, members[0].start, len(w.out), 0
	for n, i := range order {
		if n > 0 {
			out = append(out, ',')
		}
		if m := &members[i]; m == longest {
			before = len(out) - end
		} else {
			out = append(out, out[m.start:m.end]...)
		}
	}

	others := out[end:]
	moved := copy(out[begin+before:], out[longest.start:longest.end])
	copy(out[begin:], others[:before])
	copy(out[begin+before+moved:], others[before:])
	w.out = out[:end]
}

// writeNumber writes the number at i.
func (w *canonicalJSONWriter) writeNumber(i int) int {
	end := w.plainJSONScanner.skipNumber(i)
	if end < 0 {
		return -1
	}
	tok := w.v[i:end]
	if form := trimPlainNumber(tok); form != nil {
		w.out = append(w.out, form...)
		return end
	}

	if whyNumberHasNoCanonicalForm(tok) != "" {
		return -1
	}
	switch f, _ := strconv.ParseFloat(string(tok), 64); {
	case f == 0: // also with a minus
		w.out = append(w.out, '0')
	case bytes.ContainsAny(tok, ".eE"):
		w.out = jsontext.AppendFloat(w.out, f, 64)
	default:
		w.out = append(w.out, tok...)
	}
	return end
}

// trimPlainNumber returns the canonical form of most integers and short decimals, and otherwise nil.
func trimPlainNumber(tok []byte) []byte {
	dot := -1
	for k, c := range tok {
		switch c {
		case '.':
			dot = k
		case 'e', 'E':
			return nil
		}
	}

	if len(tok) > 300 || dot >= 0 && len(tok)-1 > maxPlainDigits {
		return nil
	}
	for dot >= 0 && len(tok) > dot && (tok[len(tok)-1] == '0' || tok[len(tok)-1] == '.') {
		tok = tok[:len(tok)-1]
	}
	// Negative zero has no minus, and numbers below 0.000001 have an exponent.
	if string(tok) == "-0" || bytes.HasPrefix(bytes.TrimPrefix(tok, []byte("-")), []byte("0.000000")) {
		return nil
	}
	return tok
}
