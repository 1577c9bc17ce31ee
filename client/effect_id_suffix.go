package client

import "errors"

// ErrNoEffectID is the error of Attempt.EffectIDWith in a run that has no effect id. It
// is no NotStarted, because the run may have had other effects by then.
var ErrNoEffectID = errors.New("the attempt has no effect id: " +
	"only a call with RedriveFor has one, it does not pass to the guarded calls inside, and AttemptOf has none after its handler has returned")

// EffectIDWith returns EffectID and the suffix, with nothing between them. Send it as the
// receiver's idempotency key, with another suffix for each effect. Without an id it
// returns ErrNoEffectID, where EffectID + suffix would be the same text for every key.
func (a Attempt) EffectIDWith(suffix string) (string, error) {
	if a.EffectID == "" {
		return "", ErrNoEffectID
	}
	return a.EffectID + suffix, nil
}
