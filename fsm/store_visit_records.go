package fsm

// visitRecordsFrom visits the records of a namespace in the order of their keys, from a key on, and reads
// no more than most. If there are more, it returns the key of the next. The records are as the present entry
// has left them, but those that it has created are missing. Each is valid until visit returns.
func (s *recordStore) visitRecordsFrom(namespace, from string, most int, visit func(*Record)) (next string, more bool) {
	var stored Record
	s.engine.Scan(spanOfRecordsFrom(namespace, from), func(engineKey, value []byte) bool {
		id := engineKey[1:]
		key := string(id[len(namespace)+1:])
		if most == 0 {
			next, more = key, true
			return false
		}
		most--

		switch x, staged := s.staged[string(id)]; {
		case !staged:
			unpackRecordInto(&stored, value, namespace, key)
			visit(&stored)
		case x != nil && x.now != nil:
			visit(x.now)
		}
		return true
	})
	return next, more
}

func spanOfRecordsFrom(namespace, from string) Span {
	return Span{appendRecordID([]byte{kindRecord}, namespace, from), timeIndexID{kindRecord, namespace}.span().To}
}
