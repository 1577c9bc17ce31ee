package e2e

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/onced/onced/internal/backup"
	"github.com/onced/onced/internal/lab/nodetest"
)

// Known text goes through every operation that stores a response, first in clear and then
// encrypted. Afterwards everything that the nodes have written has the first, and nothing
// has the second, or a key.
func TestNoFileHasAnEncryptedResponseInClear(t *testing.T) {
	t.Parallel()
	c := startClusterWithKeyFiles(t, "--log-level", "debug")
	inClear := c.storeResponseByEachOperation("clear")
	c.rotateEncryptionKey(0, 1, 2)
	hidden := c.storeResponseByEachOperation("secret")
	encoded, _, _ := strings.Cut(strings.TrimSpace(c.keys), " ")
	key, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		t.Fatal(err)
	}
	hidden = append(hidden, encoded, string(key), fmt.Sprintf("%x", key))

	stores := map[string][]byte{} // must have what was stored in clear
	for _, format := range []string{"none", "zstd"} {
		file := filepath.Join(c.dir, "backup."+format)
		c.wantCLIOutput("saved", "backup", "save", file, "--compression", format)
		stores[file] = readUnpackedBackup(t, file)
	}
	others := map[string][]byte{}
	c.awaitSameState(0, 1, 2)
	for i := range 3 {
		others[fmt.Sprint("events of node ", i)] = c.readEventsUntilCommitOf(i, "secret-batch")
		for _, path := range []string{"/v1/audit", "/v1/cluster", "/metrics"} {
			others[fmt.Sprint(path, " of node ", i)] = c.requireResponseStatus(200, c.get(i, path)).raw
		}
	}
	c.stopAll()
	for i, p := range c.proc {
		others[fmt.Sprint("output of node ", i)] = []byte(p.Stdout.String() + p.Stderr.String())
		maps.Copy(others, readAllFiles(t, c.dataDir(i)))
		databases, _ := filepath.Glob(filepath.Join(c.dataDir(i), "state", "[0-9]*"))
		for _, dir := range append(databases, filepath.Join(c.dataDir(i), "log")) {
			stores[dir] = dumpPebbleDB(t, dir)
		}
	}
	if len(stores) != 2+3*2 {
		t.Fatalf("searched %v, want two backups, and the log and state of three nodes", slices.Sorted(maps.Keys(stores)))
	}
	for name, content := range stores {
		for _, text := range inClear {
			if !bytes.Contains(content, []byte(text)) {
				t.Errorf("the search does not find %q in %s, although it was stored in clear", text, name)
			}
		}
	}
	maps.Copy(others, stores)
	for name, content := range others {
		for _, text := range hidden {
			if bytes.Contains(content, []byte(text)) {
				t.Errorf("%s has %q in clear, which is a key or part of an encrypted response", name, text)
			}
		}
	}
}

// storeResponseByEachOperation stores a response by each operation, through all nodes in turn. It returns
// their known texts: a value, and the name of a member whose value is redacted.
func (c *encryptedCluster) storeResponseByEachOperation(name string) (texts []string) {
	for n, op := range []string{"commit", "fail", "resolve", "settle", "batch"} {
		node, key := n%3, name+"-"+op
		value, member := "card of "+name+" by "+op, "wallet of "+name+" by "+op
		texts = append(texts, value, member)
		response := map[string]any{"card": strings.Repeat(value, 20), member: map[string]any{"password": "hunter2"}}

		token := c.requireResponseStatus(201, c.reserve(node, key)).Token
		body := map[string]any{"key": key, "token": token, "response": response}
		if op == "resolve" || op == "settle" {
			c.requireResponseStatus(200, c.callWithRetries(node, "default", "doubt", map[string]any{"key": key, "token": token}))
		}

		switch op {
		case "fail":
			body["errorCode"] = "declined"
		case "resolve":
			maps.Copy(body, map[string]any{"verdict": "committed", "reason": "looked", "actor": "ann"})
		case "settle":
			c.requireResponseStatus(200, c.callWithRetries(node, "default", "hold", map[string]any{"reason": "import"}))
			body = map[string]any{"reason": "import", "outcomes": []any{map[string]any{"key": key, "verdict": "committed", "response": response}}}
		case "batch":
			body["op"] = "commit"
			body = map[string]any{"operations": []any{body}}
		}

		c.requireResponseStatus(200, c.callWithRetries(node, "default", op, body))
		c.requireResponseStatus(200, c.callWithRetries(node, "default", "open", map[string]any{"reason": "imported"}))
		if replay := c.requireResponseStatus(200, c.reserve((node+1)%3, key)); !bytes.Contains(replay.raw, []byte(value)) {
			c.t.Fatalf("replay of %s: got %s, want a response with %q", key, replay, value)
		}
	}
	return texts
}

// readEventsUntilCommitOf returns the events of a node, up to the commit of a key.
func (c *encryptedCluster) readEventsUntilCommitOf(i int, key string) (all []byte) {
	ctx, cancel := nodetest.WithElasticTimeout(c.t.Context(), c.http.Timeout)
	defer cancel()
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, c.url(i)+"/v1/events", nil)
	req.Header.Set("Last-Event-ID", "1-0")
	res, err := c.http.Do(req)
	if err != nil {
		c.t.Fatal(err)
	}
	defer res.Body.Close()
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		all = append(all, lines.Bytes()...)
		if strings.Contains(lines.Text(), key) && strings.Contains(lines.Text(), "committed") {
			return all
		}
	}
	c.t.Fatalf("the events end without the commit of %s: %s", key, all)
	return nil
}

func readUnpackedBackup(t *testing.T, file string) []byte {
	r, err := backup.Unpack(bytes.NewReader(mustReadFile(t, file)))
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func readAllFiles(t *testing.T, dir string) map[string][]byte {
	files := map[string][]byte{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files[path], err = os.ReadFile(path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// dumpPebbleDB returns all keys and values of a database, whose files may be compressed.
func dumpPebbleDB(t *testing.T, dir string) (all []byte) {
	db, err := pebble.Open(dir, &pebble.Options{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	it, err := db.NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		all = append(append(all, it.Key()...), it.Value()...)
	}
	return all
}
