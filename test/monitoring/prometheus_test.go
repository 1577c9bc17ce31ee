//go:build prometheus

package monitoring_test

import (
	"encoding/json/v2"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/onced/onced/internal/lab/nodetest"
)

// speedUpFactor is the factor by which all durations in the alerts are shortened, so that the
// test does not take minutes.
const speedUpFactor = 15

var durationPattern = regexp.MustCompile(`\b\d+[smhd]\b`)

func shortenDurations(t *testing.T, text string) string {
	t.Helper()
	return durationPattern.ReplaceAllStringFunc(text, func(s string) string {
		d, err := time.ParseDuration(strings.Replace(s, "1d", "24h", 1))
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint((d / speedUpFactor).Milliseconds(), "ms")
	})
}

// prometheusAlert is an alert in the API of Prometheus.
type prometheusAlert struct {
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
	State       string            `json:"state"`
}

// fakePager receives the alerts and records them.
type fakePager struct {
	*httptest.Server
	mu    sync.Mutex
	pages map[string]bool
}

func (p *fakePager) pagedAlerts() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Sorted(maps.Keys(p.pages))
}

func startFakePager(t *testing.T) *fakePager {
	p := &fakePager{pages: map[string]bool{}}
	p.Server = httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var alerts []prometheusAlert
		if err := json.UnmarshalRead(r.Body, &alerts); err != nil {
			t.Errorf("an alert cannot be read: %v", err)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, a := range alerts {
			if a.Labels["severity"] == "page" {
				p.pages[a.Labels["alertname"]] = true
			}
		}
	}))
	t.Cleanup(p.Close)
	return p
}

type seriesLabels struct {
	Metric map[string]string `json:"metric"`
}

// prometheusServer is a real Prometheus with the settings and alerts in this folder.
type prometheusServer struct {
	t   *testing.T
	url string
}

// get calls the API of Prometheus, and reports whether the call succeeded.
func (p *prometheusServer) get(path string, data any) bool {
	res, err := http.Get(p.url + path)
	if err != nil {
		return false
	}
	defer res.Body.Close()
	response := struct {
		Error string `json:"error"`
		Data  any    `json:"data"`
	}{Data: data}
	err = json.UnmarshalRead(res.Body, &response)
	if res.StatusCode == http.StatusBadRequest {
		p.t.Errorf("Prometheus rejected %s: %s", path, response.Error)
	}
	return err == nil && res.StatusCode == http.StatusOK
}

func (p *prometheusServer) query(expr string) []seriesLabels {
	var data struct {
		Result []seriesLabels `json:"result"`
	}
	p.get("/api/v1/query?query="+url.QueryEscape(expr), &data)
	return data.Result
}

func (p *prometheusServer) firingAlerts() []prometheusAlert {
	var data struct {
		Alerts []prometheusAlert `json:"alerts"`
	}
	nodetest.Eventually(p.t, "Prometheus lists its alerts", func() bool { return p.get("/api/v1/alerts", &data) })
	return slices.DeleteFunc(data.Alerts, func(a prometheusAlert) bool { return a.State != "firing" })
}

// firingAlertNames returns the names of the firing alerts. It leaves out OncedGatewayUnrecorded, because
// it depends on timing whether a gateway holds an outcome when the majority is lost.
func (p *prometheusServer) firingAlertNames() (names []string) {
	for _, a := range p.firingAlerts() {
		if a.Labels["severity"] != "none" && a.Labels["alertname"] != "OncedGatewayUnrecorded" {
			names = append(names, a.Labels["alertname"]+" of "+a.Labels["job"])
		}
	}
	return names
}

// waitForStableAlerts waits until exactly these alerts fire, and checks that this stays so for 7
// more evaluations.
func (p *prometheusServer) waitForStableAlerts(want ...string) {
	p.t.Helper()
	var got []string
	nodetest.Eventually(p.t, fmt.Sprintf("exactly the alerts %q fire", want), func() bool {
		got = p.firingAlertNames()
		return slices.Equal(got, want)
	})

	rounds := map[string]bool{}
	nodetest.Eventually(p.t, "the rules are evaluated 7 more times", func() bool {
		var data struct {
			Groups []struct {
				LastEvaluation string `json:"lastEvaluation"`
			} `json:"groups"`
		}
		if p.get("/api/v1/rules", &data) && len(data.Groups) > 0 {
			rounds[data.Groups[0].LastEvaluation] = true
		}
		if got = p.firingAlertNames(); !slices.Equal(got, want) {
			p.t.Fatalf("the firing alerts changed to %q, want them to stay %q", got, want)
		}
		return len(rounds) > 7
	})
}

// assertAlertTextsRender checks the text of each alert when it fires.
func (p *prometheusServer) assertAlertTextsRender() {
	p.t.Helper()
	textByAlert := map[string]string{}
	nodetest.Eventually(p.t, "the copy of every alert has fired", func() bool {
		for _, a := range p.firingAlerts() {
			textByAlert[a.Labels["alertname"]] = a.Annotations["summary"] + "\n" + a.Annotations["description"]
		}
		return len(textByAlert) == strings.Count(alwaysFiringRules(p.t), "alert: ")
	})
	for name, text := range textByAlert {
		if regexp.MustCompile(`error|no value|[{}]`).MatchString(text) {
			p.t.Errorf("the text of %s has a template error or an unfilled placeholder: %s", name, text)
		}
	}
	for _, name := range []string{"OncedUncertainBurst", "OncedUncertainOld"} {
		if !strings.Contains(textByAlert[name], " 1 in payments; ") {
			p.t.Errorf("%s does not say where keys are uncertain: %s", name, textByAlert[name])
		}
	}
}

func startPrometheus(t *testing.T, c *testCluster, pager string, gateways ...*gatewayProcess) *prometheusServer {
	t.Helper()
	return startPrometheusWithAlerts(t, readFile(t, "../../deploy/monitoring/alerts.yaml"), c, pager, gateways...)
}

func startPrometheusWithAlerts(t *testing.T, alerts string, c *testCluster, pager string, gateways ...*gatewayProcess) *prometheusServer {
	t.Helper()
	program, err := exec.LookPath("prometheus")
	if err != nil {
		t.Fatal("scripts/check/monitoring.sh gets Prometheus and runs this test: ", err)
	}

	dir := t.TempDir()
	token := struct {
		Secret string `json:"secret"`
	}{}
	add := exec.Command(nodetest.BuildOnced(t), "token", "add", "prometheus", "--role", "read", "-n", "*", "-o", "json")
	add.Env = append(os.Environ(), "ONCED_ENDPOINTS=https://"+c.address(0), "ONCED_CA_FILE="+c.CAFile, "ONCED_TOKEN="+c.Token)
	out, err := add.Output()
	if err == nil {
		err = json.Unmarshal(out, &token)
	}
	if err != nil {
		t.Fatalf("adding an API token for Prometheus: %v: %s", err, out)
	}

	var admins []string
	for _, g := range gateways {
		admins = append(admins, g.admin)
	}
	settings := readFile(t, "../../deploy/monitoring/prometheus.yml")
	for from, to := range map[string]string{
		"10.0.0.1:4747": c.address(0), "10.0.0.2:4747": c.address(1), "10.0.0.3:4747": c.address(2),
		"127.0.0.1:9093": strings.TrimPrefix(pager, "http://"), "job_name: onced": "job_name: payments", "interval: 15s": "interval: 5s",
		"[alerts.yaml]": "[alerts.yaml, texts.yaml]", `10.0.1.1:4781", "10.0.1.2:4781`: strings.Join(admins, `", "`),
	} {
		if !strings.Contains(settings, from) {
			t.Fatalf("prometheus.yml has no %s", from)
		}
		settings = strings.ReplaceAll(settings, from, to)
	}

	for name, text := range map[string]string{
		"prometheus.yml": shortenDurations(t, settings), "alerts.yaml": shortenDurations(t, alerts), "texts.yaml": alwaysFiringRules(t),
		"onced.token": token.Secret, "ca.crt": readFile(t, c.CAFile),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	p := &prometheusServer{t: t, url: "http://" + nodetest.Address(nodetest.FreePortBlock(t))}
	nodetest.StartProgram(t, program, "--config.file", filepath.Join(dir, "prometheus.yml"),
		"--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", strings.TrimPrefix(p.url, "http://"))
	nodetest.Eventually(t, "Prometheus has read all nodes and gateways", func() bool {
		return len(p.query(`up{job="payments"} == 1`)) == 3 && len(p.query(`onced:gateway_up:max == 1`)) == len(gateways)
	})
	return p
}

// alwaysFiringRules makes a copy of the alerts that fires at once, to test their texts.
func alwaysFiringRules(t *testing.T) string {
	t.Helper()
	group := ruleGroup{Name: "texts"}
	for _, r := range readRules(t) {
		if r.Alert != "" {
			r.Expr = `label_replace(vector(1), "job", "payments", "", "")`
			r.Labels = map[string]string{"severity": "none"}
			group.Rules = append(group.Rules, r)
		}
	}
	b, err := yaml.Marshal(ruleFile{[]ruleGroup{group}})
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
