package bench

import (
	"context"
	"sync/atomic"
)

// contendedKeyState has the key that all clients of the storm workload reserve at once, and the
// number of grants so far.
type contendedKeyState struct {
	o       *Onced
	current atomic.Pointer[contendedKeyRound]
	grants  atomic.Int64
}

// contendedKeyRound is the time in which one key is the current one.
type contendedKeyRound struct {
	number uint64 // from 0
	key    benchKey
	grants atomic.Int32
}

// StormCount has the results of a storm. Keys counts the keys that had a round.
// Each should have been granted once. A grant whose response was lost does not count,
// and neither does the one of the last key.
type StormCount struct {
	Keys         int64 `json:"keys"`
	Grants       int64 `json:"grants"`
	DoubleGrants int64 `json:"doubleGrants"`
}

// Storm returns the results of all storms so far, including warm-ups.
func (o *Onced) Storm() StormCount {
	n := StormCount{Grants: o.storm.grants.Load(), DoubleGrants: o.doubleGrants.Load()}
	if r := o.storm.current.Load(); r != nil {
		n.Keys = int64(r.number) + 1
	}
	return n
}

func (s *contendedKeyState) startFirstRound() { s.advanceToNextKey(nil) }

// advanceToNextKey starts the round of the next key, unless from is already over.
func (s *contendedKeyState) advanceToNextKey(from *contendedKeyRound) {
	if s.current.Load() != from {
		return
	}
	next := &contendedKeyRound{}
	if from != nil {
		next.number = from.number + 1
	}
	s.o.keys.writeKey(&next.key, 0, next.number)
	s.current.CompareAndSwap(from, next)
}

// reserveContendedKey reserves the current key. A client that is granted it commits it. A client
// that finds it in flight counts that as one operation, and returns at once.
func (c *loadClient) reserveContendedKey(ctx context.Context) (int, error) {
	s := &c.workload.storm
	r := s.current.Load()
	outcome, token, err := c.reserve(ctx, &r.key)
	switch {
	case err == errInFlight:
		return 1, nil
	case err != nil:
		// The response with the grant may be lost, and then nobody would commit.
		s.advanceToNextKey(r)
		return 0, err
	case outcome == replayed:
		s.advanceToNextKey(r)
		return 1, nil
	}

	s.grants.Add(1)
	again := r.grants.Add(1) > 1
	if again {
		c.workload.doubleGrants.Add(1)
	}

	err = c.commit(ctx, &r.key, token)
	s.advanceToNextKey(r)
	switch {
	case again:
		return 0, responseCodeError(codeGrantedAgain)
	case err != nil:
		return 0, err
	}
	return 1, nil
}
