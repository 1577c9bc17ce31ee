package peerpb

// Votes reports whether the node that sent x can confirm entries.
func (x *Pong) Votes() bool { return x.Role != "halted" && x.Role != "diskFull" }
