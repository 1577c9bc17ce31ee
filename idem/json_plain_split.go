package idem

// Member is a member of a plain JSON object: its name without quotes, and its value as
// it was sent. Both refer to the input.
type Member struct{ Name, Value []byte }

// Item is an element of a plain list of objects.
type Item struct {
	Data    []byte // the whole object
	Members []Member
}

// PlainMembers appends the members of the JSON object data to dst. If ok is false, data
// is not plain or has more than plainMembers members. It may still be valid, so it must
// be decoded with Unmarshal.
func PlainMembers(dst []Member, data []byte) (members []Member, ok bool) {
	s := plainJSONScanner{v: data}
	start := s.skipSpace(0)
	if s.byteAt(start) != '{' {
		return dst, false
	}
	dst, end := s.appendMembers(dst, start, 0)
	return dst, end >= 0 && s.skipSpace(end) == len(data)
}

// appendMembers appends the members of the object that starts at i.
func (s *plainJSONScanner) appendMembers(dst []Member, i, depth int) ([]Member, int) {
	first := len(dst)
	if i = s.skipSpace(i + 1); s.byteAt(i) == '}' {
		return dst, i + 1
	}

	for {
		colon := s.skipMemberName(i)
		if colon < 0 || len(dst)-first == plainMembers {
			return dst, -1
		}
		name := s.v[i+1 : colon-1]
		for k := first; k < len(dst); k++ {
			if string(dst[k].Name) == string(name) {
				return dst, -1
			}
		}

		if i = s.skipSpace(colon); s.byteAt(i) != ':' {
			return dst, -1
		}
		start := s.skipSpace(i + 1)
		if i = s.skipValue(start, depth+1); i < 0 {
			return dst, -1
		}
		dst = append(dst, Member{name, s.v[start:i:i]})

		switch i = s.skipSpace(i); s.byteAt(i) {
		case ',':
			i = s.skipSpace(i + 1)
		case '}':
			return dst, i + 1
		default:
			return dst, -1
		}
	}
}

// PlainList reads an object whose only member is called name and contains a list of
// objects. It appends these objects to items, and their members to slab. It returns
// both, so that they can be reused. ok has the same meaning as for PlainMembers, and is
// false for more than MaxListItems objects.
func PlainList(items []Item, slab []Member, data []byte, name string) (_ []Item, _ []Member, ok bool) {
	s := plainJSONScanner{v: data}
	fail := func() ([]Item, []Member, bool) { return items, slab, false }

	i := s.skipSpace(0)
	if s.byteAt(i) != '{' {
		return fail()
	}
	i = s.skipSpace(i + 1)
	colon := s.skipMemberName(i)
	if colon < 0 || string(data[i+1:colon-1]) != name {
		return fail()
	}
	if i = s.skipSpace(colon); s.byteAt(i) != ':' {
		return fail()
	}
	if i = s.skipSpace(i + 1); s.byteAt(i) != '[' {
		return fail()
	}

	from := len(items)
	for more := true; more; {
		start := s.skipSpace(i + 1) // after the bracket or a comma
		if s.byteAt(start) != '{' || len(items)-from == MaxListItems {
			return fail()
		}
		first := len(slab)
		if slab, i = s.appendMembers(slab, start, 2); i < 0 {
			return fail()
		}
		// slab may still be reallocated, so only the number of members counts here.
		items = append(items, Item{Data: data[start:i:i], Members: slab[first:len(slab):len(slab)]})

		switch i = s.skipSpace(i); s.byteAt(i) {
		case ',':
		case ']':
			more = false
		default:
			return fail()
		}
	}
	if i = s.skipSpace(i + 1); s.byteAt(i) != '}' || s.skipSpace(i+1) != len(data) {
		return fail()
	}

	at := 0
	for k := range items[from:] {
		it := &items[from+k]
		n := len(it.Members)
		it.Members = slab[at : at+n : at+n]
		at += n
	}
	return items, slab, true
}

// PlainLength returns the length of the plain JSON value that v starts with, or -1.
func PlainLength(v []byte) int {
	s := plainJSONScanner{v: v}
	return s.skipValue(0, 0)
}
