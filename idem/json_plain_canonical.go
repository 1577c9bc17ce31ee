package idem

// maxPlainDigits is the largest number of digits of a plain number with a fraction. A
// float64 keeps any 15 digits, so the shortest form is the number itself without
// trailing zeros.
const maxPlainDigits = 15

// appendCanonicalIfPlain appends the canonical form of v if v is plain. Otherwise ok is false and
// dst is unchanged, and the library must create the form or the error.
func appendCanonicalIfPlain(dst, v []byte) (form []byte, ok bool) {
	w := canonicalJSONWriter{plainJSONScanner{v: v}, dst}
	end := w.writeValue(w.skipSpace(0), 0)
	if end < 0 || w.skipSpace(end) != len(v) {
		return dst, false
	}
	return w.out, true
}

// canonicalJSONWriter parses plain JSON and writes its canonical form at the same time.
type canonicalJSONWriter struct {
	plainJSONScanner
	out []byte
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
		}
		return end
	default:
		return w.writeNumber(i)
	}
}

func (w *canonicalJSONWriter) writeArray(i, depth int) int {
	if depth >= plainDepth {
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

// memberOffsets is a member in the output: the offsets of its start, of the end of its name
// (after the quote), and of its end.
type memberOffsets struct{ start, name, end int }

// writeObject writes the members in their order, and sorts them at the end if necessary.
// Names are ASCII, so the order of their bytes is the same as in UTF-16. Duplicate
// names are not plain.
func (w *canonicalJSONWriter) writeObject(i, depth int) int {
	if depth >= plainDepth {
		return -1
	}
	w.out = append(w.out, '{')
	if i = w.skipSpace(i + 1); w.byteAt(i) == '}' {
		w.out = append(w.out, '}')
		return i + 1
	}

	var parts [plainMembers]memberOffsets
	var last memberOffsets
	sorted := true
	for n := 0; ; n++ {
		colon := w.skipMemberName(i)
		if colon < 0 {
			return -1
		}
		p := memberOffsets{start: len(w.out), name: len(w.out) + colon - i}
		w.out = append(w.out, w.v[i:colon]...)
		sorted = sorted && (n == 0 || memberSortsBefore(w.out, last, p))
		if !sorted && n >= len(parts) {
			return -1
		}

		if i = w.skipSpace(colon); w.byteAt(i) != ':' {
			return -1
		}
		w.out = append(w.out, ':')
		if i = w.writeValue(w.skipSpace(i+1), depth+1); i < 0 {
			return -1
		}
		p.end = len(w.out)
		if last = p; n < len(parts) {
			parts[n] = p
		}

		i = w.skipSpace(i)
		c := w.byteAt(i)
		if c != ',' && c != '}' {
			return -1
		}
		if c == '}' && !sorted {
			if !sortMembersByName(w.out, parts[:n+1]) {
				return -1
			}
			w.out = rewriteMembersInOrder(w.out, parts[:n+1])
		}
		w.out = append(w.out, c)
		if c == '}' {
			return i + 1
		}
		i = w.skipSpace(i + 1)
	}
}

// memberSortsBefore reports whether the name of p sorts before that of q. It compares them without
// quotes, so that a name sorts before longer names that start with it.
func memberSortsBefore(form []byte, p, q memberOffsets) bool {
	return string(form[p.start+1:p.name-1]) < string(form[q.start+1:q.name-1])
}

// sortMembersByName sorts parts by name. It returns false if there is a duplicate name.
func sortMembersByName(form []byte, parts []memberOffsets) bool {
	for i := 1; i < len(parts); i++ {
		for j := i; j > 0 && !memberSortsBefore(form, parts[j-1], parts[j]); j-- {
			if !memberSortsBefore(form, parts[j], parts[j-1]) {
				return false
			}
			parts[j-1], parts[j] = parts[j], parts[j-1]
		}
	}
	return true
}

// rewriteMembersInOrder rewrites the members at the end of form in the order of parts.
func rewriteMembersInOrder(form []byte, parts []memberOffsets) []byte {
	begin, end := parts[0].start, len(form)
	for _, p := range parts {
		begin = min(begin, p.start)
	}
	for i, p := range parts {
		if i > 0 {
			form = append(form, ',')
		}
		form = append(form, form[p.start:p.end]...)
	}
	copy(form[begin:], form[end:])
	return form[:end]
}

// writeNumber writes integers without an exponent, and short decimals.
func (w *canonicalJSONWriter) writeNumber(i int) int {
	end := w.plainJSONScanner.skipNumber(i)
	if end < 0 || end-i > 300 {
		return -1
	}

	tok := w.v[i:end]
	dot := -1
	for k, c := range tok {
		switch c {
		case '.':
			dot = k
		case 'e', 'E':
			return -1
		}
	}

	if dot < 0 {
		if string(tok) == "-0" {
			return -1
		}
		w.out = append(w.out, tok...)
		return end
	}

	if len(tok)-1 > maxPlainDigits {
		return -1
	}
	for len(tok) > dot && (tok[len(tok)-1] == '0' || tok[len(tok)-1] == '.') {
		tok = tok[:len(tok)-1]
	}
	// The library formats zero, and numbers so small that their form has an exponent.
	if tok[dot-1] == '0' && (dot == 1 || dot == 2 && tok[0] == '-') &&
		(len(tok) <= dot || len(tok) > dot+6 && string(tok[dot+1:dot+7]) == "000000") {
		return -1
	}
	w.out = append(w.out, tok...)
	return end
}
