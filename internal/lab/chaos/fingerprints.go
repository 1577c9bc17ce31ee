package chaos

import (
	"context"
	"math/rand/v2"
	"sort"
	"strconv"
	"strings"
	"time"
)

// The namespace of trades. Reserves there have a fingerprint instead of a key, and
// the answer says which key that was. For the search for orders, such a call is one
// on that key. If its result is unknown, it may have been on any key of its
// fingerprint. checkFingerprintKeyWindows checks that the keys were the right ones.
const (
	tradesNS            = "trades"
	fingerprintWindowMs = 400 // milliseconds
	activeFingerprints  = 6   // fingerprints in use at the same time
)

// fingerprintFieldsForSymbol returns the members of the fingerprint for a symbol.
func fingerprintFieldsForSymbol(symbol string) map[string]any {
	return map[string]any{
		"kind": "trade", "exchange": "chaos", "symbol": symbol,
		"action": "BUY", "quantity": "1", "mode": "live",
	}
}

// minuteOfFingerprintKey returns the minute at the end of a fingerprint's key, or -1 for other
// keys.
func minuteOfFingerprintKey(key string) int64 {
	n, err := strconv.ParseInt(key[strings.LastIndexByte(key, ':')+1:], 10, 64)
	if err != nil {
		return -1
	}
	return n
}

// tradeByFingerprint reserves by a fingerprint. It usually settles what it is granted, and it
// resolves what others have left uncertain.
func (lg *loadGenerator) tradeByFingerprint(ctx context.Context, client int, rng *rand.Rand) {
	symbol := "S" + strconv.FormatUint(lg.seed, 10) + "x" + strconv.Itoa(rng.IntN(activeFingerprints))
	o := &Op{Client: client, NS: tradesNS, Fingerprint: symbol, Kind: Reserve, Request: "t|", AttemptID: newAttemptID(rng)}
	for {
		if lg.call(ctx, rng, o) != nil {
			return
		}
		if o.Fate == FateKnown || rng.IntN(4) == 0 {
			break
		}
		o = o.cloneForRetry()
		o.Key = ""
	}
	if o.Fate != FateKnown || o.Key == "" {
		return
	}

	settle := &Op{
		Client: client, NS: tradesNS, Key: o.Key, Kind: Commit, Verdict: "committed",
		Response: `{"by":"` + o.AttemptID + `"}`,
	}
	switch o.Answer.Says {
	case "reserved":
		_ = sleepCtx(ctx, randomDuration(rng, 0, 60*time.Millisecond))
		settle.Token = o.Answer.Token
		switch rng.IntN(12) {
		case 0:
			return // the client dies
		case 1:
			settle.Kind, settle.Verdict, settle.Response = Release, "", ""
		}
	case "uncertain":
		get := &Op{Client: client, NS: tradesNS, Key: o.Key, Kind: Get}
		if lg.call(ctx, rng, get) != nil || get.Fate != FateKnown || get.Answer.Record == nil || get.Answer.Record.Token == "" {
			return
		}
		settle.Kind, settle.Token = Resolve, get.Answer.Record.Token
	default:
		_ = sleepCtx(ctx, randomDuration(rng, 0, 150*time.Millisecond))
		return
	}
	_ = lg.call(ctx, rng, settle)
}

// checkFingerprintKeyWindows compares the keys of fingerprints with the contract. While the latest
// claim is pending or uncertain, or was settled less than the window ago, a
// fingerprint stands for the key of that claim. Otherwise it stands for the key
// with the present minute.
func (f *Findings) checkFingerprintKeyWindows(ops []*Op) {
	claims := map[string][]*Op{}
	byKey := map[string][]*Op{}
	for _, o := range ops {
		if o.NS == tradesNS && o.Key != "" {
			byKey[o.Key] = append(byKey[o.Key], o)
		}
		if o.Fingerprint == "" || o.Fate != FateKnown {
			continue
		}

		switch {
		case o.Key == "":
			f.addViolation(nil, "call %d by the fingerprint %s was not told which key it means: %s", o.ID, o.Fingerprint, o)
			continue
		case o.wasGranted() && !o.Answer.Resumed:
			claims[o.Fingerprint] = append(claims[o.Fingerprint], o)
		}

		now := o.Answer.Time / 60_000
		switch m := minuteOfFingerprintKey(o.Key); {
		case m > now || m < 0:
			f.addViolation(nil, "call %d by the fingerprint %s was decided in minute %d, and told the key %s",
				o.ID, o.Fingerprint, now, o.Key)
		case m < now && o.Answer.Record.Settled != 0 && o.Answer.Time > o.Answer.Record.Settled+fingerprintWindowMs+1:
			f.addViolation(nil, "call %d by the fingerprint %s was told %s, which was settled more than the window before",
				o.ID, o.Fingerprint, o.Key)
		}
	}

	for fingerprint, list := range claims {
		sort.SliceStable(list, func(i, j int) bool { return list[i].Answer.Index < list[j].Answer.Index })
		for i, o := range list[min(1, len(list)):] {
			if before := list[i]; before.Key != o.Key && !claimMayHaveEnded(byKey[before.Key], o) {
				f.addViolation(&f.DoubleGrants, "the fingerprint %s was granted to call %d as %s, while %s of call %d was neither settled for the window nor given back",
					fingerprint, o.ID, o.Key, before.Key, before.ID)
			}
		}
	}
}

// claimMayHaveEnded reports whether one of the calls on a key may have ended its claim, early
// enough for a claim of another key with this fingerprint.
func claimMayHaveEnded(calls []*Op, claim *Op) bool {
	for _, o := range calls {
		if o.Kind == Reserve || o.Kind == Get || o.Kind == Extend || o.Call > claim.Return {
			continue
		}
		switch {
		case o.Fate == FateUnknown:
			return true
		case !o.isAcknowledgedWrite() || o.Answer.Index > claim.Answer.Index:
		case o.Kind == Release || o.Verdict == "not_applied":
			return true
		default:
			settled := o.Answer.Time
			if r := o.Answer.Record; r != nil && r.Settled != 0 {
				settled = r.Settled
			}
			if claim.Answer.Time >= settled+fingerprintWindowMs-1 {
				return true
			}
		}
	}
	return false
}

// copyUnknownCallsPerFingerprintKey returns ops. It repeats every call with a fingerprint and an unknown
// result, once for each key of that fingerprint.
func copyUnknownCallsPerFingerprintKey(ops []*Op) []*Op {
	keys := map[string]map[string]bool{}
	for _, o := range ops {
		if o.Fingerprint != "" && o.Key != "" {
			if keys[o.Fingerprint] == nil {
				keys[o.Fingerprint] = map[string]bool{}
			}
			keys[o.Fingerprint][o.Key] = true
		}
	}
	if len(keys) == 0 {
		return ops
	}

	out := make([]*Op, 0, len(ops))
	for _, o := range ops {
		switch {
		case o.Fingerprint == "" || o.Fate == FateKnown && o.Key != "":
			out = append(out, o)
		case o.Fate == FateUnknown:
			for key := range keys[o.Fingerprint] {
				x := *o
				x.Key = key
				out = append(out, &x)
			}
		}
	}
	return out
}
