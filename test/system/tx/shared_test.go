package txtest

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/oncedtest"
)

// resultValues has the results of Go. The programs in testdata have theirs, by the same names.
var resultValues = map[string]any{
	"nothing": nil,
	"numbers": []any{int64(1<<53 + 1), json.RawMessage("0.123456789012345678901"), json.RawMessage("10.0")},
	"text":    "\x00'\"<" + strings.Repeat("é", 30_000),
	"tags":    map[string]any{"$onced": "set", "value": []int{1}},
	"omitted": func() {},
}

// Each language finishes what another has committed only in the database. The record
// must be the one that the first would have made.
func TestEachLanguageRecoversOutcomesFromTheOthersMarkers(t *testing.T) {
	db, cluster := openEmptyDatabase(t), oncedtest.New(t)
	must(db.Exec("CREATE SEQUENCE runs"))
	var corruptTokens atomic.Bool
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := must(io.ReadAll(r.Body))
		if corruptTokens.Load() && !bytes.Contains(body, []byte(`.direct"`)) {
			body = regexp.MustCompile(`"token":"\d+"`).ReplaceAll(body, []byte(`"token":"999999"`))
		}
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
		cluster.ServeHTTP(w, r)
	}))
	defer node.Close()
	c := must(client.New(client.WithEndpoints(node.URL), client.WithoutDiscovery()))
	defer c.Close()

	program := func(command ...string) func([]string) {
		return func(keys []string) {
			if out, err := exec.CommandContext(t.Context(), command[0], slices.Concat(command[1:], []string{node.URL}, keys)...).CombinedOutput(); err != nil {
				t.Fatalf("the %s program failed: %v\n%s", command[0], err, out)
			}
		}
	}
	languages := map[string]func(keys []string){
		"python": program("python", "testdata/shared.py"),
		"node":   program("node", "testdata/shared.mjs"),
		"java":   program(springTestClassCommand("jdbc", "Shared")...),
		"go": func(keys []string) {
			for _, key := range keys {
				_, _ = client.Tx(t.Context(), c, db, client.Call{Key: key, Operation: "place", Request: key}, func(_ context.Context, tx *sql.Tx) (any, error) {
					must(tx.Exec("SELECT nextval('runs')"))
					parts := strings.Split(key, ".")
					if parts[0] == "failed" {
						return nil, client.FailedWith("declined", nil, resultValues[parts[1]])
					}
					return resultValues[parts[1]], nil
				})
			}
		},
	}

	// A key is VERDICT.VALUE.WRITER.READER.
	toRead, runs := map[string][]string{}, 0
	corruptTokens.Store(true)
	for writer, run := range languages {
		var keys []string
		for _, reader := range []string{"direct", "go", "python", "node", "java"} {
			for value := range resultValues {
				for _, verdict := range []string{"committed", "failed"} {
					key := strings.Join([]string{verdict, value, writer, reader}, ".")
					keys, toRead[reader] = append(keys, key), append(toRead[reader], key)
				}
			}
		}
		run(keys)
		runs += len(keys)
	}
	corruptTokens.Store(false)
	cluster.Advance(time.Minute)

	outcome := func(key string, attempt uint32) string {
		r := must(c.Get(t.Context(), client.GetRequest{Key: key}))
		if !strings.HasPrefix(key, r.Status) || r.Attempt != attempt {
			t.Errorf("%s is %s in attempt %d, want the verdict in its name in attempt %d",
				key, r.Status, r.Attempt, attempt)
		}
		return fmt.Sprintf("code %q, omitted %v, %s", r.ErrorCode, r.ResponseOmitted, []byte(r.Response))
	}
	for reader, run := range languages {
		run(toRead[reader])
		for _, key := range toRead[reader] {
			if got, want := outcome(key, 2), outcome(strings.TrimSuffix(key, reader)+"direct", 1); got != want {
				t.Errorf("outcome of %s, taken from its marker = %.100s, want %.100s", key, got, want)
			}
		}
	}
	if got := queryInt(db, "SELECT last_value FROM runs"); got != runs {
		t.Errorf("the work ran %d times for %d keys, want once for each", got, runs)
	}
}
