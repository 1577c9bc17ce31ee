package cli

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

// MaxPageSize is the largest number of records or entries in one response of the API.
const MaxPageSize = 1000

var RecordStatuses = []string{"pending", "uncertain", "committed", "failed", "released", "cancelled", "expired"}

// FetchRecordIfExists returns nil if the namespace does not have the key.
func (c *APIClient) FetchRecordIfExists(ctx context.Context, a *App, namespace, storedKey string) (*idem.Record, error) {
	caller, err := c.NewCaller(a)
	if err != nil {
		return nil, err
	}
	return FetchRecordWith(ctx, caller, namespace, storedKey)
}

// FetchRecordWith is FetchRecordIfExists for a caller that exists already.
func FetchRecordWith(ctx context.Context, caller apicall.SinglePassCaller, namespace, storedKey string) (*idem.Record, error) {
	r, err := caller.Do(ctx, &apicall.Request{Method: http.MethodGet, Path: NamespaceAPIPath(namespace, "records", storedKey)})
	if p, ok := errors.AsType[*apicall.Refusal](err); ok && p.Problem.Code == idem.CodeNotFound {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	record, err := UnmarshalRecord(r.Body)
	return &record, err
}

func UnmarshalRecord(raw jsontext.Value) (r idem.Record, err error) {
	err = UnmarshalResponse(&apicall.Response{Body: raw}, &r)
	return r, err
}

func (a *App) FetchAPITokens(cmd *cobra.Command, client *APIClient) (*apicall.Response, []idem.Credential, error) {
	r, err := client.Do(cmd.Context(), a, "GET", "/v1/tokens", nil, 0)
	if err != nil {
		return nil, nil, a.ExplainCallError(err, ErrorHintSubject{Verb: "token ls"}, client.Out)
	}
	var list struct {
		Tokens []idem.Credential `json:"tokens"`
	}
	err = UnmarshalResponse(r, &list)
	return r, list.Tokens, err
}

// FindNodeThatKnowsLeader returns the cluster's state from a node that knows a leader, and a
// client that asks that node first. A node that is cut off reports the others as lost, and one
// that cannot reach its leader reports that no writes are decided. So their responses count
// only if no node knows better.
func (a *App) FindNodeThatKnowsLeader(ctx context.Context, client *APIClient) (*APIClient, *apicall.Response, error) {
	endpoints, err := client.LoadEndpointsAndToken(a)
	if err != nil {
		return client, nil, err
	}

	var cutOff, stalled *apicall.Response
	var stalledAt *APIClient
	for range endpoints {
		nodeClient := *client
		nodeClient.EndpointList = endpoints[0]
		r, fault := nodeClient.Do(ctx, a, "GET", "/v1/cluster", nil, 0)
		var status idem.ClusterStatus
		if fault == nil {
			fault = UnmarshalResponse(r, &status)
		}

		nodeClient.EndpointList = strings.Join(endpoints, ",")
		switch {
		case fault != nil:
			err = fault
		case CanCommitWrites(&status):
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

func CanCommitWrites(s *idem.ClusterStatus) bool {
	return s.Leader != nil && s.WritesStalled == "" && s.Quorum.Reachable >= s.Quorum.Needed
}
