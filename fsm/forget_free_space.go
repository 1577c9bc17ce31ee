package fsm

// ForgettingEngine is an Engine that needs to be told where a forget has removed records. No new
// records may ever come to replace them in its files.
type ForgettingEngine interface {
	// MarkForgotten follows the Commit that has deleted some of the records in span.
	MarkForgotten(span Span)
}

// freeSpaceOfForgottenKeys makes the engine remove from its files the records of keys, which are
// in order. It changes nothing that the machine can read.
func (s *recordStore) freeSpaceOfForgottenKeys(c *Command, keys []string) {
	span := Span{
		appendRecordID([]byte{kindRecord}, c.Namespace, keys[0]),
		append(appendRecordID([]byte{kindRecord}, c.Namespace, keys[len(keys)-1]), 0),
	}
	if c.Key != "" { // as an erasure, which an engine delays if they are frequent
		s.cleared = append(s.cleared, span)
	} else {
		s.forgotten = append(s.forgotten, span)
	}
}

func (s *recordStore) markForgottenSpans() {
	if engine, ok := s.engine.(ForgettingEngine); ok {
		for _, span := range s.forgotten {
			engine.MarkForgotten(span)
		}
	}
	s.forgotten = nil
}
