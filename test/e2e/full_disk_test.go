package e2e

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestNodeRefusesNewKeysOnAFullDiskAndRecovers(t *testing.T) {
	checkFullDiskAndRecovery(t, 300, false)
}

// checkFullDiskAndRecovery fills a disk with plain traffic. New keys get a clear refusal, the node starts
// again, an open claim is committed, and it goes on by itself once the records expire or their
// namespace is deleted.
func checkFullDiskAndRecovery(t *testing.T, megabytes int, expire bool) {
	n := startOnSmallDisk(t, megabytes)
	n.callUntilStatus("PUT", "reports", map[string]any{"retention": "1s"}, 201)
	claim := n.callUntilStatus("POST", "default/reserve", map[string]any{"key": "order-0001", "lease": "1h"}, 201)

	records := n.commitKeysUntilDiskIsFull(expire)
	t.Logf("new keys are refused after %d records", records)
	if least := (megabytes - 200) * 600; records < least && !expire {
		t.Errorf("a disk of %d MB took %d records, want at least %d", megabytes, records, least)
	}
	n.process.Kill()
	n.fillDiskWithLeftoverTable()
	n.start()
	n.callUntilStatus("POST", "default/commit", map[string]any{"key": "order-0001", "token": claim["token"], "response": 1}, 200)

	if !expire {
		n.callUntilStatus("DELETE", "reports?force=true", nil, 200, 204, 410)
	}
	for deadline := time.Now().Add(30 * time.Minute); !n.isDiskHalfFree(); time.Sleep(time.Second) {
		if time.Now().After(deadline) {
			t.Fatal("half of the disk is still not free after 30 minutes, although its records expire or were deleted")
		}
	}
	n.callUntilStatus("POST", "default/reserve", map[string]any{"key": "order-0002", "attemptId": rand.Text()}, 201)
	n.callUntilStatus("POST", "default/reserve", map[string]any{"key": "order-0001"}, 200)
}

// smallDiskNode is a cluster of one on a disk of its own.
type smallDiskNode struct {
	t       *testing.T
	dir     string
	port    int
	process *nodetest.Process
}

// startOnSmallDisk mounts a tmpfs in a mount namespace that ends with the test.
func startOnSmallDisk(t *testing.T, megabytes int) *smallDiskNode {
	dir := t.TempDir()
	mount := fmt.Sprintf(`mount -t tmpfs -o size=%dm none "$0"`, megabytes)
	if out, err := exec.Command("unshare", "-rm", "sh", "-c", mount, dir).CombinedOutput(); err != nil {
		nodetest.SkipForMissing(t, fmt.Sprintf("the right to mount a small disk (%v %s)", err, out))
	}
	holder := nodetest.StartProgram(t, "unshare", "-rm", "sh", "-c", mount+" && echo mounted && exec sleep 86400", dir)
	holder.WaitForLine("mounted")
	n := &smallDiskNode{t: t, dir: fmt.Sprintf("/proc/%d/root%s", holder.Cmd.Process.Pid, dir), port: nodetest.FreePorts(t, 2)}
	n.start()
	return n
}

func (n *smallDiskNode) start() {
	n.process = nodetest.Start(n.t, "server", "--node-id", "n1", "--data-dir", n.dir+"/data",
		"--http-addr", nodetest.Address(n.port), "--peer-addr", nodetest.Address(n.port+1))
}

// fillDiskWithLeftoverTable fills the disk to its last byte with a table, as 0.2.0 could.
func (n *smallDiskNode) fillDiskWithLeftoverTable() {
	table, err := os.Create(n.dir + "/data/state/1/999999.sst")
	if err != nil {
		n.t.Fatal(err)
	}
	defer table.Close()
	for block := make([]byte, 1<<20); err == nil; {
		_, err = table.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		n.t.Fatalf("filling the disk: got %v, want ENOSPC", err)
	}
}

// isDiskHalfFree reports whether half of the disk is free.
func (n *smallDiskNode) isDiskHalfFree() bool {
	space, err := storage.SpaceOf(n.dir)
	if err != nil || !n.process.Running() {
		n.t.Fatalf("the node or its disk is gone: %v", err)
	}
	return space.Free > space.Total/2
}

// callUntilStatus sends a call on a namespace until it gets one of the statuses, as a client would.
func (n *smallDiskNode) callUntilStatus(method, path string, body any, statuses ...int) (response map[string]any) {
	n.t.Helper()
	text, _ := json.Marshal(body)
	if body == nil {
		text = nil
	}
	nodetest.Eventually(n.t, method+" "+path+" is decided", func() bool {
		req, _ := http.NewRequestWithContext(n.t.Context(), method, "http://"+nodetest.Address(n.port)+"/v1/namespaces/"+path, bytes.NewReader(text))
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Onced-Timeout", "30s")
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			return false
		}
		defer res.Body.Close()
		response = nil
		_ = json.NewDecoder(res.Body).Decode(&response) // a deletion may have no body
		if res.StatusCode != http.StatusServiceUnavailable && !slices.Contains(statuses, res.StatusCode) {
			n.t.Fatalf("%s %s: got %d %v, want one of %v", method, path, res.StatusCode, response, statuses)
		}
		return res.StatusCode != http.StatusServiceUnavailable
	})
	return response
}

// commitKeysUntilDiskIsFull runs keys until new ones have been refused for some seconds, and returns how many ran. If
// they expire, they last so long that the disk fills at any speed.
func (n *smallDiskNode) commitKeysUntilDiskIsFull(expire bool) (records int) {
	began := time.Now()
	for refusals := 0; refusals < 5; {
		ttl := 24 * time.Hour
		if expire {
			ttl = (time.Minute + time.Since(began)).Truncate(time.Second)
		}

		var claims, commits []map[string]any
		for range 500 { // long texts only make it quicker
			claims = append(claims, map[string]any{
				"op": "reserve", "key": "k" + randomText(199), "attemptId": rand.Text(),
				"holder": randomText(250), "requestHash": randomText(120), "lease": "10m",
			})
		}

		for i, r := range n.batch(claims) {
			switch body := r["body"].(map[string]any); {
			case body["token"] != nil:
				commits = append(commits, map[string]any{
					"op": "commit", "key": claims[i]["key"], "token": body["token"], "ttl": ttl.String(), "response": randomText(64),
				})
			case !strings.Contains(fmt.Sprint(body["detail"]), "the disk is nearly full on n1"):
				n.t.Fatalf("reserve of a new key: got %v, want a grant, or a refusal because the disk is nearly full", r)
			}
		}
		if len(commits) == 0 {
			refusals++
			time.Sleep(time.Second) // the log and the compactions may still free space
			continue
		}

		for _, r := range n.batch(commits) {
			if r["status"] != float64(http.StatusOK) {
				n.t.Fatalf("commit of a granted key after %d records: got %v, want 200", records, r)
			}
		}
		records, refusals = records+len(commits), 0
	}
	return records
}

func (n *smallDiskNode) batch(operations []map[string]any) (results []map[string]any) {
	n.t.Helper()
	for _, r := range n.callUntilStatus("POST", "reports/batch", map[string]any{"operations": operations}, 200)["results"].([]any) {
		results = append(results, r.(map[string]any))
	}
	return results
}

func randomText(length int) string {
	b := make([]byte, length)
	_, _ = rand.Read(b)
	return base64.URLEncoding.EncodeToString(b)[:length]
}
