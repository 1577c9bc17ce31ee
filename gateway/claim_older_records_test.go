package gateway_test

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// asOlderRelease returns the cluster for writers that send no digest version.
func (gw *testGateway) asOlderRelease() *testCluster {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del(idem.DigestVersionHeader)
		gw.testCluster.server.Config.Handler.ServeHTTP(w, r)
	}))
	gw.t.Cleanup(server.Close)
	return &testCluster{Node: gw.Node, server: server}
}

// guardVector is a case of clients/vectors/guards.json.
type guardVector struct {
	Name  string `json:"name"`
	Route struct {
		Path      string              `json:"path"`
		Operation string              `json:"operation"`
		Key       []gateway.KeySource `json:"key"`
	} `json:"route"`
	Key     string                  `json:"key"`
	Request vectorRequest           `json:"request"`
	Records map[string]vectorRecord `json:"records"`
	Same    []vectorRequest         `json:"same"`
	Other   []vectorRequest         `json:"other"`
	Refusal string                  `json:"refusal"`
}

type vectorRequest struct {
	Method  string      `json:"method"`
	Host    string      `json:"host"`
	Path    string      `json:"path"`
	Headers [][2]string `json:"headers"`
}

type vectorRecord struct {
	Operation      string `json:"operation"`
	RequestHash    string `json:"requestHash"`
	CredentialHash string `json:"credentialHash"`
}

func readGuardVectors(t *testing.T) (vectors []guardVector) {
	file, err := os.ReadFile("../clients/vectors/guards.json")
	if err == nil {
		err = json.Unmarshal(file, &vectors, json.RejectUnknownMembers(true))
	}
	if err != nil {
		t.Fatal(err)
	}
	return vectors
}

func (v guardVector) rule() gateway.Rule {
	return gateway.Rule{Path: v.Route.Path, Operation: v.Route.Operation, Keys: v.Route.Key, PreserveHost: true}
}

// send sends the vector's request with the members of change in place of its own.
func (v guardVector) send(gw *testGateway, change vectorRequest, status string) testResponse {
	req, _ := http.NewRequest(cmp.Or(change.Method, v.Request.Method), gw.server.URL+cmp.Or(change.Path, v.Request.Path), nil)
	req.Host = cmp.Or(change.Host, v.Request.Host)
	if change.Headers == nil {
		change.Headers = v.Request.Headers
	}
	for _, line := range append([][2]string{{"Idempotency-Key", v.Key}, {"Status", status}}, change.Headers...) {
		req.Header.Add(line[0], line[1])
	}
	resp := gw.doRequest(req)
	resp.request = v.Name + ": " + resp.request
	return resp
}

// claimAs090 makes the claim that 0.9.0 has made for the vector's request, and ends it with outcome.
func (v guardVector) claimAs090(gw *testGateway, redriveFor time.Duration, outcome error) (effectID string) {
	old := v.Records["0.9.0"]
	call := client.Call{
		Key: v.Key, Operation: old.Operation, RequestHash: old.RequestHash, CredentialHash: old.CredentialHash, RedriveFor: redriveFor,
	}
	// The callers of this function check the record.
	_, _ = client.Do(contextWithTimeout(gw.t), gw.asOlderRelease().newClient(gw.t), call,
		func(_ context.Context, a client.Attempt) (map[string]any, error) {
			effectID = a.EffectID
			return map[string]any{"status": 201, "body": "receipt of 0.9.0"}, outcome
		})
	return effectID
}

func TestGuardVectors_RecordsTellRequestsApart(t *testing.T) {
	t.Parallel()
	for _, v := range readGuardVectors(t) {
		var shop countingService
		gw, _ := proxyStarter(t)(startCluster(t), shop.serveReceipt, v.rule())
		first := gw.assertStatusAndCode(v.send(gw, v.Request, "200"), 200, "")
		gw.withLock(func() {
			rec, _ := gw.machine.Record("default", v.Key)
			if got := (vectorRecord{rec.Operation, rec.RequestDigest, rec.CredentialDigest}); got != v.Records["current"] {
				t.Errorf("%s: record = %+v, want %+v", v.Name, got, v.Records["current"])
			}
		})
		for _, other := range v.Other {
			gw.assertRefusedWithoutLeak(v.send(gw, other, "200"), 422, v.Refusal)
		}
		for _, same := range append(v.Same, v.Request) {
			gw.assertReplayed(first, v.send(gw, same, "200"))
		}
		shop.assertRuns(t, 1)
	}
}

func TestGuardVectors_ASecondAttemptWithAnEffectIDTellsRequestsApart(t *testing.T) {
	t.Parallel()
	for _, v := range readGuardVectors(t) {
		seen, rule := make(chan [2]string, 3), v.rule()
		rule.RedriveFor = time.Hour
		gw, _ := proxyStarter(t)(startCluster(t), effectIDRecordingHandler(seen), rule)
		gw.assertStatusAndCode(v.send(gw, v.Request, "401"), 401, "")
		gw.assertStatusAndCode(v.send(gw, v.Request, "201"), 201, "")
		for _, other := range v.Other {
			gw.assertRefusedWithoutLeak(v.send(gw, other, "201"), 422, v.Refusal)
		}
	}
}

func TestGuardVectors_RecordsOf090AreReplayed(t *testing.T) {
	t.Parallel()
	for _, v := range readGuardVectors(t) {
		var shop countingService
		gw, _ := proxyStarter(t)(startCluster(t), shop.serveReceipt, v.rule())
		v.claimAs090(gw, 0, nil)
		if got := gw.assertStatusAndCode(v.send(gw, v.Request, "200"), 201, ""); string(got.body) != "receipt of 0.9.0" {
			t.Errorf("%s: body = %s, want that of the record", v.Name, got.body)
		}
		shop.assertRuns(t, 0)
	}
}

func TestGuardVectors_KeyThat090HasReleasedGetsTodaysRecord(t *testing.T) {
	t.Parallel()
	for _, v := range readGuardVectors(t) {
		var shop countingService
		gw, _ := proxyStarter(t)(startCluster(t), shop.serveReceipt, v.rule())
		v.claimAs090(gw, 0, client.NotStarted(context.Canceled))
		gw.assertKeyStatus(t, v.Key, "released")

		first := gw.assertStatusAndCode(v.send(gw, v.Request, "200"), 200, "")
		gw.assertReplayed(first, v.send(gw, v.Request, "200"))
		if v.Records["0.9.0"] != v.Records["current"] {
			for _, other := range v.Other {
				gw.assertRefusedWithoutLeak(v.send(gw, other, "200"), 422, v.Refusal)
			}
		}
		shop.assertRuns(t, 1)
	}
}

func TestGuardVectors_EffectIDOf090IsKept(t *testing.T) {
	t.Parallel()
	for _, v := range readGuardVectors(t) {
		for status, outcome := range map[string]error{"uncertain": context.Canceled, "released": client.NotStarted(context.Canceled)} {
			seen, rule := make(chan [2]string, 3), v.rule()
			rule.RedriveFor = time.Hour
			gw, _ := proxyStarter(t)(startCluster(t), effectIDRecordingHandler(seen), rule)
			effectID := v.claimAs090(gw, time.Hour, outcome)
			waitUntil(t, "the key is "+status, func() bool { return gw.getRecord(t, v.Key).Status == status })
			gw.withLock(func() { gw.clockOffset += time.Minute })

			if status == "released" { // the next claim has another credential hash
				signedOut := vectorRequest{Headers: [][2]string{{"Authorization", "Bearer expired"}}}
				gw.assertStatusAndCode(v.send(gw, signedOut, "401"), 401, "")
				nodetest.Receive(t, seen)
			}
			first := gw.assertStatusAndCode(v.send(gw, v.Request, "201"), 201, "")
			gw.assertReplayed(first, v.send(gw, v.Request, "201"))
			if got := nodetest.Receive(t, seen)[0]; got != effectID || len(seen) > 0 {
				t.Errorf("%s, %s: effect id %q and %d further runs, want %q and none", v.Name, status, got, len(seen), effectID)
			}
		}
	}
}

func TestOlderRecord_ThatCannotBeReadIsNoRefusal(t *testing.T) {
	t.Parallel()
	for _, v := range readGuardVectors(t) {
		if v.Name != "a session cookie with any name" && v.Name != "a host name" { // one for each search
			continue
		}
		var shop countingService
		gw, _ := proxyStarter(t)(startCluster(t), shop.serveReceipt, v.rule())
		v.claimAs090(gw, 0, nil)

		withoutReads := gw.withoutReadsOf(v.Key)
		t.Run(v.Name, func(t *testing.T) {
			t.Parallel()
			cutOff, _ := proxyStarter(t)(withoutReads, shop.serveReceipt, v.rule())
			cutOff.guard.ExpectTimeout(gateway.SetRealClaimTimeout)
			cutOff.assertStatusAndCode(v.send(cutOff, v.Request, "200"), 503, "idempotency_unavailable")
		})
	}
}

func TestOlderRecord_ThatCannotBeReadGetsNoNewEffectID(t *testing.T) {
	t.Parallel()
	vectors := readGuardVectors(t)
	v := vectors[slices.IndexFunc(vectors, func(v guardVector) bool { return v.Name == "a host name" })]
	var shop countingService
	rule := v.rule()
	rule.RedriveFor = time.Hour
	gw, _ := proxyStarter(t)(startCluster(t), shop.serveReceipt, rule)
	v.claimAs090(gw, time.Hour, client.Unbound(context.Canceled))
	waitUntil(t, "the key is released", func() bool { return gw.getRecord(t, v.Key).Status == "released" })

	cutOff, _ := proxyStarter(t)(gw.withoutReadsOf(v.Key), shop.serveReceipt, rule)
	cutOff.guard.ExpectTimeout(gateway.SetRealClaimTimeout)
	cutOff.assertStatusAndCode(v.send(cutOff, v.Request, "200"), 503, "idempotency_unavailable")
	shop.assertRuns(t, 0)
}

// withoutReadsOf returns the cluster, with reads of one key unavailable.
func (gw *testGateway) withoutReadsOf(key string) *testCluster {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && r.URL.Path == "/v1/namespaces/default/records/"+key {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusServiceUnavailable)
			_ = json.MarshalWrite(w, idem.Problem{Status: 503, Code: idem.CodeUnavailable})
			return
		}
		gw.testCluster.server.Config.Handler.ServeHTTP(w, r)
	}))
	gw.t.Cleanup(server.Close)
	return &testCluster{Node: gw.Node, server: server}
}
