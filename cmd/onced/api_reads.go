package main

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// maxPageSize is the largest number of records or entries in one response of the API.
const maxPageSize = 1000

var recordStatuses = []string{"pending", "uncertain", "committed", "failed", "released", "cancelled", "expired"}

// fetchRecordIfExists returns nil if the namespace does not have the key.
func (c *apiClient) fetchRecordIfExists(ctx context.Context, a *app, namespace, storedKey string) (*idem.Record, error) {
	caller, err := c.newCaller(a)
	if err != nil {
		return nil, err
	}
	return fetchRecordWith(ctx, caller, namespace, storedKey)
}

func fetchRecordWith(ctx context.Context, caller apicall.SinglePassCaller, namespace, storedKey string) (*idem.Record, error) {
	r, err := caller.Do(ctx, &apicall.Request{Method: http.MethodGet, Path: namespaceAPIPath(namespace, "records", storedKey)})
	if p, ok := errors.AsType[*apicall.Refusal](err); ok && p.Problem.Code == idem.CodeNotFound {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	record, err := unmarshalRecord(r.Body)
	return &record, err
}

func unmarshalRecord(raw jsontext.Value) (r idem.Record, err error) {
	err = unmarshalResponse(&apicall.Response{Body: raw}, &r)
	return r, err
}

func (a *app) fetchAPITokens(cmd *cobra.Command, client *apiClient) (*apicall.Response, []idem.Credential, error) {
	r, err := client.do(cmd.Context(), a, "GET", "/v1/tokens", nil, 0)
	if err != nil {
		return nil, nil, a.explainCallError(err, errorHintSubject{verb: "token ls"}, client.out)
	}
	var list struct {
		Tokens []idem.Credential `json:"tokens"`
	}
	err = unmarshalResponse(r, &list)
	return r, list.Tokens, err
}

// findNodeThatKnowsLeader returns the cluster's state from a node that knows a leader, and a
// client that asks that node first. A node that is cut off reports the others as lost, and one
// that cannot reach its leader reports that no writes are decided. So their responses count
// only if no node knows better.
func (a *app) findNodeThatKnowsLeader(ctx context.Context, client *apiClient) (*apiClient, *apicall.Response, error) {
	endpoints, err := client.loadEndpointsAndToken(a)
	if err != nil {
		return client, nil, err
	}

	var cutOff, stalled *apicall.Response
	var stalledAt *apiClient
	for range endpoints {
		nodeClient := *client
		nodeClient.endpointList = endpoints[0]
		r, fault := nodeClient.do(ctx, a, "GET", "/v1/cluster", nil, 0)
		var status idem.ClusterStatus
		if fault == nil {
			fault = unmarshalResponse(r, &status)
		}

		nodeClient.endpointList = strings.Join(endpoints, ",")
		switch {
		case fault != nil:
			err = fault
		case canCommitWrites(&status):
			return &nodeClient, r, nil
		case status.Leader != nil && stalled == nil:
			stalled, stalledAt = r, &nodeClient
		case cutOff == nil:
			cutOff = r
		}
		endpoints = append(endpoints[1:], endpoints[0])
	}

	if stalled != nil {
		return stalledAt, stalled, nil
	}
	if cutOff != nil {
		err = nil
	}
	return client, cutOff, err
}

func canCommitWrites(s *idem.ClusterStatus) bool {
	return s.Leader != nil && s.WritesStalled == "" && s.Quorum.Reachable >= s.Quorum.Needed
}
