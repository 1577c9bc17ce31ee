package cluster

import "slices"

// share is a part of a fairQueue: a class, a namespace in a class, or a credential in a namespace.
// Its parts are served round-robin, and by weight: one that has sent a list of 100 commands
// is passed over in the next 99 rounds.
type share struct {
	name  string
	whole *share // nil for a class
	held  int    // the weight of all that waits
	ready int    // the proposals that can be taken now
	debt  int    // rounds in which it is still passed over

	parts  []*share          // those that hold something or have a debt
	byName map[string]*share // the same, once there have been more than fewParts
	cursor int               // the part that is served next

	line callLine // of a credential
}

// fewParts is the number of parts up to which a search is faster than a map.
const fewParts = 8

// holds returns the weight that waits in s, which may be nil.
func (s *share) holds() int {
	if s == nil {
		return 0
	}
	return s.held
}

// find returns a part, or nil.
func (s *share) find(name string) *share {
	if s.byName != nil {
		return s.byName[name]
	}
	for _, part := range s.parts {
		if part.name == name {
			return part
		}
	}
	return nil
}

// open returns a part, which it adds if necessary.
func (s *share) open(name string, spare *spareShares) *share {
	part := s.find(name)
	if part != nil {
		return part
	}
	part = spare.get()
	part.name, part.whole, part.debt = name, s, 0
	s.parts = append(s.parts, part)
	switch {
	case s.byName != nil:
		s.byName[name] = part
	case len(s.parts) > fewParts:
		s.byName = map[string]*share{}
		for _, each := range s.parts {
			s.byName[each.name] = each
		}
	}
	return part
}

// count adds weight and ready proposals to s, and to all that it is a part of.
func (s *share) count(weight, ready int) {
	for ; s != nil; s = s.whole {
		s.held += weight
		s.ready += ready
	}
}

// next returns the part that is served next. Something must be ready.
func (s *share) next() *share {
	for {
		part := s.parts[s.cursor]
		if part.debt == 0 && part.ready > 0 {
			return part
		}
		part.debt = max(0, part.debt-1)
		s.pass()
	}
}

// charge ends the turn of the part that next has returned, which was served with this weight.
func (s *share) charge(weight int) {
	if len(s.parts) > 1 {
		s.parts[s.cursor].debt = weight - 1
		s.pass()
	}
}

func (s *share) pass() {
	if s.cursor++; s.cursor == len(s.parts) {
		s.cursor = 0
	}
}

// tidy removes the empty parts, and moves the next one to the front, so that new ones come last.
// An empty part keeps its debt while others wait. Otherwise a caller that sends one long list
// at a time would never pay it.
func (s *share) tidy(spare *spareShares) {
	if s.cursor > 0 {
		slices.Reverse(s.parts[:s.cursor])
		slices.Reverse(s.parts[s.cursor:])
		slices.Reverse(s.parts)
		s.cursor = 0
	}
	kept := 0
	for i, part := range s.parts {
		if len(part.parts) > 0 {
			part.tidy(spare)
		}
		s.parts[i] = nil
		if part.held > 0 || part.debt > 0 && s.held > 0 {
			s.parts[kept] = part
			kept++
			continue
		}
		if s.byName != nil {
			delete(s.byName, part.name)
		}
		spare.put(part)
	}
	s.parts = s.parts[:kept]
}

// spareShares are empty shares, which are reused so that a call allocates nothing.
type spareShares []*share

const mostSpareShares = 64

func (spare *spareShares) get() *share {
	last := len(*spare) - 1
	if last < 0 {
		return &share{}
	}
	s := (*spare)[last]
	*spare = (*spare)[:last]
	return s
}

func (spare *spareShares) put(s *share) {
	if len(*spare) < mostSpareShares {
		s.whole = nil
		*spare = append(*spare, s)
	}
}
