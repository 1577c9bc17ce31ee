package chaos

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// administrator changes policies, redacts, holds and opens while the faults go on. The model
// knows none of that, so it works in namespaces of its own and checks the responses itself.
// What it leaves behind expires within the run, and the state hashes show whether the nodes
// agree on it.
//
// Each round has a new namespace: a request that has timed out may still be applied, and
// must not undo a step of a later round.
type administrator struct {
	nodes        *Nodes
	rng          *rand.Rand
	callInterval time.Duration // between two calls

	rounds     atomic.Int64 // that were completed
	violations []string     // responses that break the contract
}

// maxAdminNamespaces is how many namespaces of earlier rounds are kept.
const maxAdminNamespaces = 30

// run makes rounds until ctx ends.
func (a *administrator) run(ctx context.Context) {
	for len(a.violations) == 0 {
		ns := fmt.Sprint("admin-", a.rounds.Load())
		a.changePoliciesBetweenClaims(ctx, ns)
		a.redactAndVerify(ctx, ns)
		a.verifyHoldThenOpen(ctx, ns)
		if old := a.rounds.Load() - maxAdminNamespaces; old >= 0 {
			// 410 answers a repeat, after the first response was lost.
			a.callUntilDecided(ctx, http.MethodDelete, fmt.Sprint("admin-", old, "?force=true"), "",
				http.StatusOK, http.StatusNoContent, http.StatusNotFound, http.StatusGone)
		}
		if ctx.Err() != nil {
			return
		}
		a.rounds.Add(1)
	}
}

// changePoliciesBetweenClaims changes the policy between the claims of keys, and leaves some claims open.
func (a *administrator) changePoliciesBetweenClaims(ctx context.Context, ns string) {
	for range 2 {
		a.callUntilDecided(ctx, http.MethodPut, ns, a.randomPolicy(), http.StatusOK, http.StatusCreated)
		for i := range 3 {
			key := fmt.Sprint("changing-", i)
			// A key of the first pass may be settled, claimed or expired by now.
			token, _ := a.reserve(ctx, ns, key, "", http.StatusCreated, http.StatusOK, http.StatusConflict, http.StatusGone)
			if op := a.pickOneOf("release", "release", "commit", "commit", "doubt", ""); token != "" && op != "" {
				a.callUntilDecided(ctx, http.MethodPost, ns+"/"+op, fmt.Sprintf(`{"key":%q,"token":%q}`, key, token))
			}
		}
	}
}

func (a *administrator) pickOneOf(values ...string) string { return values[a.rng.IntN(len(values))] }

func (a *administrator) randomPolicy() string {
	return fmt.Sprintf(`{"ttl":%q,"retention":%q,"lease":%q,"onLeaseExpiry":%q,"onExpired":%q,"onDuplicate":%q,`+
		`"redact":%s,"maxResponseBytes":%s,"maxRecords":%s,"fingerprintWindow":%q,"birthLead":%q,"caller":%q}`,
		a.pickOneOf("1s", "3s", "8s"), a.pickOneOf("0s", "2s", "1h"), a.pickOneOf("200ms", "30s"),
		a.pickOneOf("uncertain", "rerun"), a.pickOneOf("reject", "rerun"), a.pickOneOf("replay", "reject"),
		a.pickOneOf("true", "false"), a.pickOneOf("1024", "65536"), a.pickOneOf("0", "100"),
		a.pickOneOf("1s", "1m"), a.pickOneOf("1m", "24h"), a.pickOneOf("", "header:X-User-Id", "header:X-Tenant"))
}

// redactAndVerify checks that a redacted response is gone, and that its key does not run again.
func (a *administrator) redactAndVerify(ctx context.Context, ns string) {
	const key, response = "redacted-key", "to-be-forgotten"
	token, _ := a.reserve(ctx, ns, key, `,"ttl":"1h","lease":"5m"`, http.StatusCreated)
	a.callUntilDecided(ctx, http.MethodPost, ns+"/commit",
		fmt.Sprintf(`{"key":%q,"token":%q,"response":%q}`, key, token, response), http.StatusOK)
	a.callUntilDecided(ctx, http.MethodPost, ns+"/redact",
		fmt.Sprintf(`{"key":%q,"reason":"asked","actor":"chaos"}`, key), http.StatusOK)
	if record := a.callUntilDecided(ctx, http.MethodGet, ns+"/records/"+key, "",
		http.StatusOK); strings.Contains(record, response) {
		a.violations = append(a.violations, "a redacted response is still returned: "+record)
	}
	a.reserve(ctx, ns, key, "", http.StatusOK, http.StatusConflict)
}

// verifyHoldThenOpen checks that a held namespace grants no new key.
func (a *administrator) verifyHoldThenOpen(ctx context.Context, ns string) {
	const why = `{"reason":"a test","actor":"chaos"}`
	a.callUntilDecided(ctx, http.MethodPost, ns+"/hold", why, http.StatusOK)
	if _, body := a.reserve(ctx, ns, "while-held", "", http.StatusConflict); body != "" &&
		!strings.Contains(body, "idempotency_held") {
		a.violations = append(a.violations, "a new key in the held namespace "+ns+": "+body)
	}
	// A late copy of the hold may follow the first open.
	for token := ""; token == "" && ctx.Err() == nil && len(a.violations) == 0; {
		a.callUntilDecided(ctx, http.MethodPost, ns+"/open", why, http.StatusOK)
		token, _ = a.reserve(ctx, ns, newKey(a.rng, 0, false), `,"lease":"5m"`, http.StatusCreated, http.StatusConflict)
	}
}

// reserve makes a new attempt. token is empty unless the key was granted.
func (a *administrator) reserve(ctx context.Context, ns, key, more string, want ...int) (token, body string) {
	body = a.callUntilDecided(ctx, http.MethodPost, ns+"/reserve",
		fmt.Sprintf(`{"key":%q,"attemptId":%q%s}`, key, newAttemptID(a.rng), more), want...)
	var grant struct {
		Token string `json:"token"`
	}
	_ = json.Unmarshal([]byte(body), &grant) // without a grant there is no token
	return grant.Token, body
}

// callUntilDecided sends a request to random nodes until one decides it, and returns the response's body.
// Its status must be one of want, if there are any. It returns "" once ctx has ended.
func (a *administrator) callUntilDecided(ctx context.Context, method, path, body string, want ...int) string {
	for sleepCtx(ctx, a.callInterval) == nil {
		status, text := a.send(ctx, method, "/v1/namespaces/"+path, body)
		if status == 0 || status == http.StatusServiceUnavailable {
			continue
		}
		if len(want) > 0 && !slices.Contains(want, status) || status == http.StatusBadRequest || status >= 500 {
			a.violations = append(a.violations,
				fmt.Sprintf("%s %s %s: %d %s", method, path, body, status, strings.TrimSpace(text)))
		}
		return text
	}
	return ""
}

// send returns the status 0 if no response arrives.
func (a *administrator) send(ctx context.Context, method, path, body string) (int, string) {
	req, err := http.NewRequestWithContext(ctx, method,
		a.nodes.All[a.rng.IntN(len(a.nodes.All))].url(path), strings.NewReader(body))
	if err != nil {
		return 0, ""
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Onced-Timeout", callTimeout.String())
	setAPIToken(req)
	res, err := a.nodes.http.Do(req)
	if err != nil {
		return 0, ""
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return 0, ""
	}
	return res.StatusCode, string(text)
}
