package client_test

import (
	"testing"

	"github.com/onced/onced/client"
)

func TestAnEmptyListOfEndpointsIsRefused(t *testing.T) {
	t.Setenv("ONCED_ENDPOINTS", " , ")
	for _, option := range []client.Option{client.WithEndpoints(), client.WithEnvironment()} {
		_, err := client.New(option)
		assertErrorIs(t, err, client.ErrInvalid)
	}
	t.Setenv("ONCED_ENDPOINTS", "http://n1")
	c, err := client.New(client.WithEndpoints(), client.WithEnvironment())
	assertNoError(t, err)
	c.Close()
}
