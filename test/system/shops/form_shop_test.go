//go:build long

package shops

import (
	"crypto/rand"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

const formRecipe = "A plain form"

// fileNameComment begins each file in a printed block, as in "# config/application.rb".
var fileNameComment = regexp.MustCompile(`(?m)^(?:#|//) ([\w/]+\.(?:rb|php))\b.*\n`)

// formFramework is a framework for which the page prints lines, and the statuses in which it differs from the other.
type formFramework struct {
	name      string // the heading on the page, and in lower case the folder in testdata
	language  string // of the printed block
	prologue  string // of each file
	command   string // for sh, with the folder, the port, the database and the provider as arguments
	otherPath string // at which the framework takes a payment too

	refusedForm, refusedToken, invalidSave int
	refusedTokenPage                       string
}

var (
	rails = formFramework{
		name: "Rails", language: "ruby",
		command:     `exec ruby "$0/shop.rb" "$@"`,
		otherPath:   "/orders/%s/payments.html",
		refusedForm: 422, refusedToken: 302, invalidSave: 422, refusedTokenPage: loginPage,
	}
	laravel = formFramework{
		name: "Laravel", language: "php", prologue: "<?php\n",
		command:     `DATABASE_URL=$2 PROVIDER_URL=$3 exec php -S "127.0.0.1:$1" -t "$0/public"`,
		otherPath:   "/index.php/orders/%s/payments",
		refusedForm: 302, refusedToken: 419, invalidSave: 302, refusedTokenPage: "419",
	}
)

// formShop is a shop in Rails or Laravel whose payment is the code that the page prints.
type formShop struct {
	*shopApplication
	formFramework
	folder string
}

func startFormShop(t *testing.T, framework formFramework) *formShop {
	t.Helper()
	s := &formShop{formFramework: framework, folder: t.TempDir()}
	if err := os.CopyFS(s.folder, os.DirFS(filepath.Join("testdata", strings.ToLower(s.name)))); err != nil {
		t.Fatal(err)
	}
	s.writeFile(t, "storage/framework/empty", "")
	s.writeFile(t, "bootstrap/cache/empty", "")

	printed := printedSection(t, s.name).FirstBlock(s.language)
	texts := fileNameComment.Split(printed, -1)[1:]
	for i, comment := range fileNameComment.FindAllStringSubmatch(printed, -1) {
		s.writeFile(t, comment[1], s.prologue+texts[i])
	}

	s.shopApplication = startApplication(t, []string{"sh", "-c", framework.command, s.folder}, func(a *shopApplication) bool {
		status, _ := httpGet(a.url + "/login")
		return status != 0
	})
	s.runSQL(t, `
		CREATE TABLE users (id serial PRIMARY KEY, email text, remember_token text);
		CREATE TABLE orders (id serial PRIMARY KEY, user_id int, token text, paid bool DEFAULT false, fault text)`)
	if status, page := httpGet(s.url + "/login"); status != http.StatusOK {
		t.Fatalf("GET /login: status = %d, want 200: %.1000s", status, page)
	}
	return s
}

func (s *formShop) writeFile(t *testing.T, name, text string) {
	t.Helper()
	path := filepath.Join(s.folder, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (s *formShop) runSQL(t *testing.T, statement string, args ...any) {
	t.Helper()
	if _, err := s.database.Exec(t.Context(), statement, args...); err != nil {
		t.Fatal(err)
	}
}

// createOrder creates a user with one unpaid order.
func (s *formShop) createOrder(t *testing.T) (email, order string) {
	t.Helper()
	email, order = newEmail(), rand.Text()
	s.runSQL(t, `WITH u AS (INSERT INTO users (email) VALUES ($1) RETURNING id) INSERT INTO orders (user_id, token) SELECT id, $2 FROM u`, email, order)
	return email, order
}

// setFault makes the shop's call of the provider time out ("timeout"), or its save of the paid order
// throw ("invalid", "missing" or "forbidden"). "" ends the fault.
func (s *formShop) setFault(t *testing.T, order, fault string) {
	t.Helper()
	s.runSQL(t, "UPDATE orders SET fault = $2 WHERE token = $1", order, fault)
}

// showMaintenancePage makes the shop respond with 503 until end is called.
func (s *formShop) showMaintenancePage(t *testing.T) (end func()) {
	t.Helper()
	const marker = "storage/framework/down" // as "artisan down" writes it
	s.writeFile(t, marker, "{}")
	end = func() { _ = os.Remove(filepath.Join(s.folder, marker)) }
	t.Cleanup(end)
	return end
}

// wantRequestIDLogged checks that the id in the order's record leads to the shop's log.
func (s *formShop) wantRequestIDLogged(t *testing.T, g *recipeGateway, order string) {
	t.Helper()
	out, err := g.shellCommand(t, `onced key get --sent "$KEY" -n checkout | awk '$1 == "correlation" { print $2 }'`, "KEY="+order).Output()
	id := strings.TrimSpace(string(out))
	if err != nil || id == "" {
		t.Fatalf("onced key get: request id = %q, %v, want an id", id, err)
	}
	nodetest.Eventually(t, "the shop's log has the request id "+id, func() bool { return strings.Contains(s.process.Stdout.String(), id) })
}
