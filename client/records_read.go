package client

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// GetRequest selects the record that Get returns.
type GetRequest struct {
	Key string
	// Local returns the state of the node that responds, which may be out of date.
	// Without it the read is linearizable.
	Local    bool
	MinIndex uint64 // with Local: the state after this log index, or a newer one
}

// ListRequest selects the records that List returns.
type ListRequest struct {
	Status   string // pending, uncertain, committed, failed, released, cancelled, expired; "" is any
	Prefix   string // first characters of the key
	Limit    int    // 1 to 1000; 0: 100
	Cursor   string // NextCursor of the previous page
	Local    bool
	MinIndex uint64
}

// Get returns the record of a key, or ErrNotFound if there is none.
func (c *Client) Get(ctx context.Context, req GetRequest) (*idem.Record, error) {
	rec, _, err := c.getWithLogTime(ctx, req)
	return rec, err
}

// getWithLogTime is Get, and also returns the cluster's time of the read, or else this program's.
func (c *Client) getWithLogTime(ctx context.Context, req GetRequest) (rec *idem.Record, readAt time.Time, err error) {
	if err := idem.CheckKey(req.Key); err != nil {
		return nil, readAt, err
	}
	r := &apicall.Request{
		Method: http.MethodGet,
		Path: c.namespaceURLPath("records", req.Key) +
			encodeQueryWithConsistency(url.Values{}, req.Local, req.MinIndex),
	}
	rec = &idem.Record{}
	err = c.api.Call(ctx, r, func(a *apicall.Response) error {
		*rec = idem.Record{}
		if err := json.Unmarshal(a.Body, rec); err != nil || rec.Key != req.Key || rec.Status == "" {
			return &unexpectedResponse{fmt.Sprintf("the response is not the record that was asked for (%v)", err)}
		}
		if readAt.UnmarshalText([]byte(a.Header.Get("Onced-Time"))) != nil {
			readAt = time.Now()
		}
		return nil
	})
	if err != nil {
		return nil, readAt, err
	}
	return rec, readAt, nil
}

// List returns a page of records in key order. A page can have fewer records than
// Limit, or none, and still have a NextCursor.
func (c *Client) List(ctx context.Context, req ListRequest) (*idem.RecordList, error) {
	q := url.Values{}
	for name, v := range map[string]string{"status": req.Status, "prefix": req.Prefix, "cursor": req.Cursor} {
		if v != "" {
			q.Set(name, v)
		}
	}
	if req.Limit != 0 {
		q.Set("limit", strconv.Itoa(req.Limit))
	}
	return getList(ctx, c, c.namespaceURLPath("records")+encodeQueryWithConsistency(q, req.Local, req.MinIndex),
		func(list *idem.RecordList) bool { return list.Records != nil })
}

// getList gets and decodes a list. whole reports whether the decoded response is really one.
func getList[List any](ctx context.Context, c *Client, path string, whole func(*List) bool) (*List, error) {
	var list *List
	err := c.api.Call(ctx, &apicall.Request{Method: http.MethodGet, Path: path}, func(a *apicall.Response) error {
		list = new(List)
		if err := json.Unmarshal(a.Body, list); err != nil || !whole(list) {
			return &unexpectedResponse{fmt.Sprintf("the response is not a list of records (%v)", err)}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return list, nil
}

// encodeQueryWithConsistency adds the parameters that say how fresh the read must be.
func encodeQueryWithConsistency(q url.Values, local bool, minIndex uint64) string {
	if local {
		q.Set("consistency", "local")
	}
	if minIndex != 0 {
		q.Set("minIndex", strconv.FormatUint(minIndex, 10))
	}
	if len(q) == 0 {
		return ""
	}
	return "?" + q.Encode()
}
