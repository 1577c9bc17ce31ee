package proposal

import "slices"

// roundRobinGroup is a node of a fairQueue's tree: a class, a namespace in a class, or a credential in a
// namespace. Its children are served round-robin, and by weight: one that has sent a list of 100 commands
// is passed over in the next 99 rounds.
type roundRobinGroup struct {
	name   string
	parent *roundRobinGroup // nil for a class
	weight int              // the weight of all that waits
	ready  int              // the proposals that can be taken now
	debt   int              // rounds in which it is still passed over

	children []*roundRobinGroup          // those that hold something or have a debt
	byName   map[string]*roundRobinGroup // the same, once there have been more than maxChildrenWithoutMap
	cursor   int                         // the child that is served next

	queue credentialQueue // of a credential
}

// maxChildrenWithoutMap is the number of children up to which a search is faster than a map.
const maxChildrenWithoutMap = 8

// queuedWeight returns the weight that waits in g, which may be nil.
func (g *roundRobinGroup) queuedWeight() int {
	if g == nil {
		return 0
	}
	return g.weight
}

// findChild returns the child with that name, or nil.
func (g *roundRobinGroup) findChild(name string) *roundRobinGroup {
	if g.byName != nil {
		return g.byName[name]
	}
	for _, child := range g.children {
		if child.name == name {
			return child
		}
	}
	return nil
}

func (g *roundRobinGroup) findOrAddChild(name string, spare *roundRobinGroupPool) *roundRobinGroup {
	child := g.findChild(name)
	if child != nil {
		return child
	}
	child = spare.get()
	child.name, child.parent, child.debt = name, g, 0
	g.children = append(g.children, child)
	switch {
	case g.byName != nil:
		g.byName[name] = child
	case len(g.children) > maxChildrenWithoutMap:
		g.byName = map[string]*roundRobinGroup{}
		for _, each := range g.children {
			g.byName[each.name] = each
		}
	}
	return child
}

// addQueuedWeight adds weight and ready proposals to g and to its ancestors.
func (g *roundRobinGroup) addQueuedWeight(weight, ready int) {
	for ; g != nil; g = g.parent {
		g.weight += weight
		g.ready += ready
	}
}

// nextChild returns the child that is served next. Something must be ready.
func (g *roundRobinGroup) nextChild() *roundRobinGroup {
	for {
		child := g.children[g.cursor]
		if child.debt == 0 && child.ready > 0 {
			return child
		}
		child.debt = max(0, child.debt-1)
		g.advanceCursor()
	}
}

// endServedChildsTurn ends the turn of the child that nextChild has returned, which was served with this weight.
func (g *roundRobinGroup) endServedChildsTurn(weight int) {
	if len(g.children) > 1 {
		g.children[g.cursor].debt = weight - 1
		g.advanceCursor()
	}
}

func (g *roundRobinGroup) advanceCursor() {
	if g.cursor++; g.cursor == len(g.children) {
		g.cursor = 0
	}
}

// removeEmptyChildren removes the empty children, and moves the next one to the front, so that new ones
// come last. An empty child keeps its debt while others wait. Otherwise a caller that sends one long list
// at a time would never pay it.
func (g *roundRobinGroup) removeEmptyChildren(spare *roundRobinGroupPool) {
	if g.cursor > 0 {
		slices.Reverse(g.children[:g.cursor])
		slices.Reverse(g.children[g.cursor:])
		slices.Reverse(g.children)
		g.cursor = 0
	}
	kept := 0
	for i, child := range g.children {
		if len(child.children) > 0 {
			child.removeEmptyChildren(spare)
		}
		g.children[i] = nil
		if child.weight > 0 || child.debt > 0 && g.weight > 0 {
			g.children[kept] = child
			kept++
			continue
		}
		if g.byName != nil {
			delete(g.byName, child.name)
		}
		spare.put(child)
	}
	g.children = g.children[:kept]
}

// roundRobinGroupPool holds empty groups, which are reused so that a call allocates nothing.
type roundRobinGroupPool []*roundRobinGroup

const maxPooledGroups = 64

func (spare *roundRobinGroupPool) get() *roundRobinGroup {
	last := len(*spare) - 1
	if last < 0 {
		return &roundRobinGroup{}
	}
	s := (*spare)[last]
	*spare = (*spare)[:last]
	return s
}

func (spare *roundRobinGroupPool) put(g *roundRobinGroup) {
	if len(*spare) < maxPooledGroups {
		g.parent = nil
		*spare = append(*spare, g)
	}
}
