//go:build long

package shops

import (
	"context"
	"crypto/rand"
	"net/url"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/onced/onced/internal/lab/nodetest"
)

// shopApplication is a real shop, with a database of its own and a mock provider.
type shopApplication struct {
	url      string
	provider *paymentProvider
	database *pgx.Conn

	t       *testing.T // outlasts the subtest that restarts the shop
	command []string
	isOpen  func(*shopApplication) bool
	process *nodetest.Process
}

// startApplication runs a command with a port, a database and the provider as its last
// arguments, and waits until isOpen returns true.
func startApplication(t *testing.T, command []string, isOpen func(*shopApplication) bool) *shopApplication {
	t.Helper()
	if os.Getenv("ONCED_FRAMEWORKS") != "shops" {
		nodetest.SkipForMissing(t, "the applications, which scripts/check/shops.sh installs")
	}
	port := nodetest.FreePorts(t, 1)
	database := createDatabase(t)
	a := &shopApplication{url: "http://" + nodetest.Address(port), provider: startProvider(t), database: connectToDatabase(t, database), t: t, isOpen: isOpen}
	a.command = append(command, strconv.Itoa(port), database, a.provider.url)
	a.start(t)
	return a
}

func hasLoggedShopIsOpen(a *shopApplication) bool {
	return strings.Contains(a.process.Stdout.String(), "the shop is open")
}

func connectToDatabase(t *testing.T, database string) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), database)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

// createDatabase returns the URL of an empty database.
func createDatabase(t *testing.T) string {
	t.Helper()
	server, err := url.Parse(os.Getenv("ONCED_TEST_POSTGRES"))
	if err != nil || server.Host == "" {
		t.Fatal("ONCED_TEST_POSTGRES has no URL: run scripts/check/shops.sh")
	}
	name := "shop_" + strings.ToLower(rand.Text())
	if _, err := connectToDatabase(t, server.String()).Exec(t.Context(), "CREATE DATABASE "+name); err != nil {
		t.Fatal(err)
	}
	server.Path = "/" + name
	return server.String()
}

func (a *shopApplication) start(t *testing.T) {
	t.Helper()
	a.process = nodetest.StartProgram(a.t, a.command[0], a.command[1:]...)
	ctx, cancel := nodetest.WithElasticTimeout(t.Context(), 10*time.Minute) // a start needs much processor time
	defer cancel()
	for !a.isOpen(a) {
		select {
		case <-a.process.Done:
			t.Fatal("the shop has ended at its start")
		case <-ctx.Done():
			t.Fatal("the shop does not open")
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// awaitDuplicateBlockedOrCharged waits until a second payment can get no further while the provider holds
// the first: it waits at the gateway or for a lock in the database, or it has been charged.
func (a *shopApplication) awaitDuplicateBlockedOrCharged(t *testing.T, g *recipeGateway, reference string) {
	t.Helper()
	const query = "SELECT count(*) > 0 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
	nodetest.Eventually(t, "the second payment waits", func() bool {
		var blocked bool
		if err := a.database.QueryRow(t.Context(), query).Scan(&blocked); err != nil {
			t.Fatal(err)
		}
		return blocked || len(a.provider.chargedAmounts(reference)) > 1 || g.hasWaitingDuplicate()
	})
}

func newEmail() string { return strings.ToLower(rand.Text()) + "@shop.example" }
