package gateway

import (
	"strings"

	"github.com/onced/onced/gateway/internal/recording"
	"github.com/onced/onced/idem"
)

// responseForReplay returns the response in a settled record, for the caller of this claim.
func (c *claim) responseForReplay(rec *idem.Record) (*recording.Response, error) {
	resp, err := recording.Decode(rec)
	if err != nil {
		return nil, err
	}
	for i, h := range resp.Headers {
		if strings.EqualFold(h[0], "Location") {
			resp.Headers[i][1] = c.g.rules.Load().upstreamURLToGatewayPath(h[1], c.in.HTTP, c.rule)
		}
	}
	return resp, nil
}
