package gateway

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/onced/onced/gateway/internal/recording"
)

func TestRPC_RecordKeepsTheStatusAndTheTrailers(t *testing.T) {
	grpc, late := headerFromPairs("Content-Type", "application/grpc", "X-Id", "7"), http.TrailerPrefix
	for _, c := range []struct {
		name        string
		head, final http.Header
		listed      []string
		want        string
	}{
		{
			"all headers", grpc, headerFromPairs(late+"Grpc-Status", "3", "X-Id", "7"), nil,
			"[[Content-Type application/grpc] [X-Id 7] [Trailer Grpc-Status] [Grpc-Status 3]]",
		},
		{
			"a list without the status", grpc, headerFromPairs(late+"Grpc-Status", "3"),
			[]string{"Location"},
			"[[Content-Type application/grpc] [Trailer Grpc-Status] [Grpc-Status 3]]",
		},
		{
			"a list, and no RPC", headerFromPairs("Content-Type", "text/plain", "X-Id", "7"), headerFromPairs(late+"X-Sum", "4"),
			[]string{"X-Id"},
			"[[X-Id 7]]",
		},
		{
			"a status that was set twice", headerFromPairs("Trailer", "Grpc-Status", "Grpc-Status", "0"), headerFromPairs("Grpc-Status", "3"), nil,
			"[[Trailer Grpc-Status] [Grpc-Status 3]]",
		},
	} {
		before := fmt.Sprint(c.head)
		rule := &Rule{Headers: c.listed}
		if got := fmt.Sprint(rule.selectHeadersToRecord(c.head, recording.ExtractTrailers(c.head, c.final))); got != c.want {
			t.Errorf("%s: recorded headers = %s, want %s", c.name, got, c.want)
		}
		if after := fmt.Sprint(c.head); after != before {
			t.Errorf("%s: the first caller's headers = %s, want %s", c.name, after, before)
		}
	}
}

// headerFromPairs takes pairs of name and value.
func headerFromPairs(pairs ...string) http.Header {
	h := http.Header{}
	for pair := range slices.Chunk(pairs, 2) {
		h.Add(pair[0], pair[1])
	}
	return h
}
