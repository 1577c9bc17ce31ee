package examples_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// checkServiceTOMLObserveThenEnforce runs service.toml as it is, which only observes, and then with the
// mode enforce.
func checkServiceTOMLObserveThenEnforce(t *testing.T, onced, endpoint string) {
	if out, err := exec.Command(onced, "ns", "set", "payments", "--endpoints", endpoint).CombinedOutput(); err != nil {
		t.Fatalf("creating the namespace payments: %v: %s", err, out)
	}

	var charges atomic.Int64
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/account":
			fmt.Fprintf(w, `{"id":"acct_%s"}`, strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
		case "/v1/charges", "/v1/events":
			fmt.Fprintf(w, `{"id":"ch_%d"}`, charges.Add(1))
		default:
			fmt.Fprint(w, "else")
		}
	}))
	defer upstream.Close()

	send := func(gateway, path, who, key, body string) string {
		req, _ := http.NewRequest("POST", "http://"+gateway+path, strings.NewReader(body))
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Authorization", "Bearer "+who)
		if key != "" {
			req.Header.Set("Idempotency-Key", key)
		}
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		b, _ := io.ReadAll(res.Body)
		return string(b)
	}

	for _, c := range []struct {
		flags []string
		want  []string
	}{
		{nil, []string{"ch_1", "ch_2", "ch_3", "ch_4", "ch_5", "ch_6", "else"}},
		{[]string{"--mode", "enforce"}, []string{"ch_7", "ch_7", "ch_8", "ch_9", "ch_9", "ch_10", "else"}},
	} {
		line := nodetest.Start(t, append([]string{
			"gateway", "--config", "../../examples/service.toml", "--endpoints", endpoint, "--upstream", upstream.URL,
			"--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--drain-delay", "0s",
		}, c.flags...)...).WaitForLine("gateway on")
		m := regexp.MustCompile(`gateway on (\S+), admin on (\S+):`).FindStringSubmatch(line)
		if m == nil {
			t.Fatalf("the gateway printed %q, want its address and its admin address", line)
		}

		for i, r := range []struct{ path, who, key, body string }{
			{"/v1/charges", "alice", "order-0001", `{"amount":10}`},
			{"/v1/charges", "alice", "order-0001", `{"amount":10}`},
			{"/v1/charges", "bob", "order-0001", `{"amount":10}`}, // a different order, because bob is another customer
			{"/v1/events", "alice", "event-0001", `{"n":1,"sentAt":"12:00"}`},
			{"/v1/events", "alice", "event-0001", `{"n":1,"sentAt":"12:01"}`},
			{"/v1/events", "alice", "", `{"n":2}`},
			{"/other", "alice", "", `{}`},
		} {
			if got := send(m[1], r.path, r.who, r.key, r.body); !strings.Contains(got, c.want[i]) {
				t.Errorf("%v, request %d: %s, want %s", c.flags, i+1, got, c.want[i])
			}
			if would := [...]string{"committed", "replayed"}; c.flags == nil && i < len(would) {
				waitForMetricLine(t, "http://"+m[2]+"/metrics", `onced_gateway_observed_total{code="",route="/v1/charges",would="`+would[i]+`"} 1`)
			}
		}
	}
}

// waitForMetricLine waits until the metrics contain a line. Requests are counted shortly after
// their response.
func waitForMetricLine(t *testing.T, url, line string) {
	t.Helper()
	nodetest.Eventually(t, "the metrics have "+line, func() bool {
		res, err := http.Get(url)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		b, _ := io.ReadAll(res.Body)
		return strings.Contains(string(b), line+"\n")
	})
}
