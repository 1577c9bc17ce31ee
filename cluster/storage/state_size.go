package storage

import "github.com/onced/onced/fsm"

// StateSize is what a state takes on its disk, in bytes.
type StateSize struct {
	Tables    uint64 // what a copy of it would take
	Responses uint64 // of Tables, about so much is responses
	Files     uint64 // Tables, and what will soon be deleted or replace them, such as a snapshot on its way in
}

// StateSize returns zeros for a state in memory.
func (s *Store) StateSize() StateSize {
	_, files := s.Sizes()
	size := StateSize{Tables: s.States.totalSSTableBytes()}
	size.Files = max(size.Tables, uint64(files))
	_ = s.States.withDiskState(func(d *diskState) (err error) {
		responses := fsm.ResponseKeys()
		size.Responses, err = d.db.EstimateDiskUsage(responses.From, responses.To)
		return err // the forecast then lacks the responses, and the next read reports the damage
	})
	return size
}
