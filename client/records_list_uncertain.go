package client

import (
	"context"
	"net/url"
	"strconv"

	"github.com/onced/onced/idem"
)

// UncertainRequest selects the page that Uncertain returns.
type UncertainRequest struct {
	Limit  int    // 1 to 1000; 0: 100
	Cursor string // NextCursor of the previous page
	Local  bool   // the state of the node that responds, which may be out of date

	// With a filter, a page that is not the last may be short or empty.
	Pattern string // the Pattern of an idem.UncertainPattern, such as "POST /orders/*/pay"
	Search  string // the whole key as sent, correlation id, effect id or stored key
}

// Uncertain returns a page of the uncertain keys in the namespace of c, oldest first.
// These keys wait for somebody to resolve them. The role operator also gets their
// tokens.
func (c *Client) Uncertain(ctx context.Context, req UncertainRequest) (*idem.UncertainList, error) {
	q := url.Values{"namespace": {c.namespace}}
	if req.Limit != 0 {
		q.Set("limit", strconv.Itoa(req.Limit))
	}
	if req.Cursor != "" {
		q.Set("cursor", req.Cursor)
	}
	if req.Pattern != "" {
		q.Set("pattern", req.Pattern)
	}
	if req.Search != "" {
		q.Set("search", req.Search)
	}
	return getList(ctx, c, "/v1/uncertain"+encodeQueryWithConsistency(q, req.Local, 0),
		func(list *idem.UncertainList) bool { return list.Records != nil })
}
