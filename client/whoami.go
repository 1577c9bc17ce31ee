package client

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"net/http"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// Whoami returns the name of the client's credentials, and what they allow.
func (c *Client) Whoami(ctx context.Context) (*idem.Identity, error) {
	who := &idem.Identity{}
	err := c.api.Call(ctx, &apicall.Request{Method: http.MethodGet, Path: "/v1/whoami"}, func(a *apicall.Response) error {
		*who = idem.Identity{}
		if err := json.Unmarshal(a.Body, who); err != nil || who.Role == "" {
			return &unexpectedResponse{fmt.Sprintf("the response does not say who the caller is (%v)", err)}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return who, nil
}
