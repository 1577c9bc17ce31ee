package client_test

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// A token is sent only to this machine or over an encrypted connection.
func TestTokenIsNotSentInTheClear(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		for endpoint, taken := range map[string]bool{
			"http://10.0.0.1:4747": false, "http://n1": false, "n1:4747": false,
			"https://n1": true, "http://127.0.0.1:4747": true, "http://localhost:4747": true, "http://[::1]:4747": true,
		} {
			c, err := client.New(client.WithTransport(nw), client.WithToken("secret"), client.WithEndpoints("http://localhost", endpoint))
			if (err == nil) != taken {
				t.Errorf("New with an API token and the endpoint %s: error = %v, want it accepted: %t",
					endpoint, err, taken)
			}
			if err == nil {
				c.Close()
			}
		}

		// Nor is it sent to a discovered node without encryption.
		nw.nodes["localhost"] = nw.nodes["n1"]
		mc.members = []idem.NodeStatus{{ID: "n2", HTTPAddress: "http://n2"}}
		c, err := client.New(client.WithTransport(nw), client.WithToken("secret"), client.WithEndpoints("http://localhost"),
			client.WithBudget(100*time.Millisecond))
		if err != nil {
			t.Fatal(err)
		}
		mustReserve(t, c, key)
		c.Close() // waits until the members are known
		if len(nw.sentCalls("cluster")) != 1 {
			t.Fatal("the client did not ask for the members exactly once")
		}

		nw.faultFor = func(s sentRequest, _ int) netFault { return netFault{refused: s.host == "localhost"} }
		if _, err := c.Cancel(t.Context(), client.CancelRequest{Key: key, Reason: "late"}); err == nil {
			t.Error("Cancel succeeded although the only endpoint that may get the API token is down")
		}
		for _, s := range nw.sentCalls("") {
			if s.host != "localhost" {
				t.Errorf("the API token was sent unencrypted to the discovered node %s", s.host)
			}
		}
	})
}

// A new token in the file is used without a restart and without a failed call.
func TestRotatedAPITokenFileIsUsedWithoutARestart(t *testing.T) {
	t.Parallel()
	_, nw := newClusterAndNetwork()
	file := filepath.Join(t.TempDir(), "token")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	good := "one"
	nw.faultFor = func(s sentRequest, _ int) netFault {
		if s.header.Get("Authorization") == "Bearer "+good {
			return netFault{}
		}
		return netFault{status: 401, body: `{"type":"x","title":"Unauthorized","status":401,"code":"unauthorized"}`}
	}

	if _, err := client.New(client.WithTokenFile(file)); err == nil {
		t.Error("New accepted a missing API token file")
	}
	write("Created the token:\n\nsecret-4242\n")
	if _, err := client.New(client.WithTokenFile(file)); err == nil || !strings.Contains(err.Error(), file+" must contain only the token") {
		t.Errorf("New with more than the API token in its file: error = %v, want it to say so and name the file", err)
	}

	write("one\n")
	c, err := client.New(client.WithTransport(nw), client.WithoutDiscovery(), client.WithTokenFile(file), client.WithEndpoints("https://n1"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	mustReserve(t, c, "order-0001")

	good = "two"
	if _, err := c.Reserve(t.Context(), client.ReserveRequest{Key: "order-0002"}); err == nil || !strings.Contains(err.Error(), "unauthorized") {
		t.Errorf("Reserve with the old API token: error = %v, want unauthorized", err)
	}
	write("two\n")
	mustReserve(t, c, "order-0002")
	write("")
	mustReserve(t, c, "order-0003")
}

func TestBadAPITokenFileIsLoggedAndThePreviousTokenKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		var logged strings.Builder
		file := filepath.Join(t.TempDir(), "token")
		assertNoError(t, os.WriteFile(file, []byte("one"), 0o600))
		c, err := client.New(client.WithTransport(nw), client.WithoutDiscovery(), client.WithTokenFile(file), client.WithEndpoints("https://n1"),
			client.WithLogger(slog.New(slog.NewTextHandler(&logged, nil))))
		assertNoError(t, err)
		defer c.Close()
		for i, step := range []struct {
			saved, sent string
			warnings    int
		}{{"", "one", 1}, {"", "one", 1}, {"two", "two", 1}, {"s3cret\nmore", "two", 2}} {
			assertNoError(t, os.WriteFile(file, []byte(step.saved), 0o600))
			time.Sleep(time.Minute)
			mustReserve(t, c, fmt.Sprint("order-000", i))
			sent := nw.sentCalls("reserve")[i].header.Get("Authorization")
			if sent != "Bearer "+step.sent || strings.Count(logged.String(), "previous API token") != step.warnings ||
				strings.Contains(logged.String(), "s3cret") {
				t.Errorf("the client sent %q and logged %q, want %+v and no secret in the log", sent, &logged, step)
			}
		}
	})
}

// The file is written in place, and read when it has only a part of the new token.
func TestOldAPITokenIsTheFallbackUntilTheNewOneIsAccepted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		file := filepath.Join(t.TempDir(), "token")
		assertNoError(t, os.WriteFile(file, []byte("old"), 0o600))
		c, err := client.New(client.WithTransport(nw), client.WithoutDiscovery(), client.WithTokenFile(file), client.WithEndpoints("https://n1"))
		assertNoError(t, err)
		defer c.Close()

		for _, step := range []struct{ saved, valid, want string }{
			{"n", "old new", "n old old"},
			{"ne", "old new", "ne old old"},
			{"new", "old", "new old old"},
			{"new", "old new", "new new"},
			{"new", "old", "new new"},
			{"th", "", "th new th th"},
		} {
			var tried []string
			nw.faultFor = func(s sentRequest, _ int) netFault {
				token := strings.TrimPrefix(s.header.Get("Authorization"), "Bearer ")
				tried = append(tried, token)
				if slices.Contains(strings.Fields(step.valid), token) {
					return netFault{}
				}
				return netFault{status: 401, body: `{"type":"x","title":"Unauthorized","status":401,"code":"unauthorized"}`}
			}

			assertNoError(t, os.WriteFile(file, []byte(step.saved), 0o600))
			time.Sleep(time.Minute)
			for range 2 {
				_, _ = c.Cancel(t.Context(), client.CancelRequest{Key: key, Reason: "a test"})
			}
			if got := strings.Join(tried, " "); got != step.want {
				t.Errorf("with %q in the file and %q valid, the client tried the API tokens %q, want %q",
					step.saved, step.valid, got, step.want)
			}
		}
	})
}

// Every call has the token.
func TestTokenIsSentAsBearerAuthorization(t *testing.T) {
	t.Parallel()
	_, nw := newClusterAndNetwork()
	c, err := client.New(client.WithTransport(nw), client.WithoutDiscovery(), client.WithEndpoints("https://n1"),
		client.WithToken("secret"), client.WithNamespace("default"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	mustReserve(t, c, key)
	if got := nw.sentCalls("")[0].header.Get("Authorization"); got != "Bearer secret" {
		t.Errorf("the request has the Authorization %q, want \"Bearer secret\"", got)
	}
	if c.Namespace() != "default" {
		t.Errorf("Namespace() = %q, want default", c.Namespace())
	}
}
