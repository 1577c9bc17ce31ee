package clitest

import (
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/oncedtest"
)

func PostToCluster(t *testing.T, cluster *oncedtest.Cluster, verb, body string) string {
	t.Helper()
	r := httptest.NewRequest("POST", "/v1/namespaces/default/"+verb, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	w := httptest.NewRecorder()
	cluster.ServeHTTP(w, r)
	if w.Code/100 != 2 {
		t.Fatalf("%s %s: got %d %s, want a 2xx status", verb, body, w.Code, w.Body)
	}
	return w.Body.String()
}

// BackupWithCommittedKey has one committed key.
func BackupWithCommittedKey(t *testing.T, at time.Time) string {
	t.Helper()
	m := fsm.New(fsm.NewMemory())
	results := m.Apply(1, &fsm.Entry{TimeUs: at.UnixMicro(), Commands: []*fsm.Command{
		{Op: fsmpb.Op_OP_INIT, ClusterId: "c0ffee"},
		{Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: "order-0001", RequestDigest: "sha256-0", AttemptId: "attempt-000000000001"},
	}})
	m.Apply(2, &fsm.Entry{TimeUs: at.UnixMicro(), Commands: []*fsm.Command{
		{Op: fsmpb.Op_OP_COMMIT, Namespace: "default", Key: "order-0001", Token: results[1].Record.Token},
	}})
	var b strings.Builder
	if _, err := m.View().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func WriteConfigWithArchiveEnv(t *testing.T, archiveEnv string) (configFile string) {
	dir := t.TempDir()
	for name, text := range map[string]string{"/onced.toml": "data-dir = 'data'\n", "/archive.env": archiveEnv} {
		if err := os.WriteFile(dir+name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir + "/onced.toml"
}
