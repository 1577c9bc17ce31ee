//go:build linux

package e2e

import (
	"encoding/json"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/onced/onced/test/system/kubernetes/rig"
)

// startMonitoring follows the page, and starts a Prometheus as its Operator would.
func startMonitoring(o operatorShell) {
	o.must(o.cluster.AddPrometheusCRDs())
	o.run("kubectl wait crd --all --for=condition=established --timeout=5m")
	o.run(commandsFromManual(o, "Monitoring and network policy")...)
	stop, err := o.cluster.StartPrometheus("onced", "onced")
	o.must(err)
	o.Cleanup(stop)
	o.waitUntil("Prometheus reads all nodes", func() bool { return countPrometheusSeries("onced_ready == 1") == 3 })
}

// countPrometheusSeries returns how many series an expression has, or -1 after an error.
func countPrometheusSeries(expr string) int {
	res, err := http.Get(rig.PrometheusURL + "/api/v1/query?query=" + url.QueryEscape(expr))
	if err != nil {
		return -1
	}
	defer res.Body.Close()
	var response struct{ Data struct{ Result []any } }
	if json.NewDecoder(res.Body).Decode(&response) != nil || res.StatusCode != http.StatusOK {
		return -1
	}
	return len(response.Data.Result)
}

// expectAlertAfter runs f, which breaks something, and waits until an alert fires that did not before.
// Only the long run has a Prometheus.
func (o operatorShell) expectAlertAfter(name string, f func()) {
	o.Helper()
	firing := `ALERTS{alertstate="firing",alertname="` + name + `"}`
	o.waitUntil(name+" is silent", func() bool { return !isLongRun || countPrometheusSeries(firing) == 0 })
	f()
	o.waitUntil(name+" fires", func() bool { return !isLongRun || countPrometheusSeries(firing) > 0 })
}

// assertAlertRulesEvaluate checks the last evaluation of every rule.
func assertAlertRulesEvaluate(o operatorShell) {
	res, err := http.Get(rig.PrometheusURL + "/api/v1/rules")
	o.must(err)
	defer res.Body.Close()
	var response struct {
		Data struct {
			Groups []struct {
				Rules []struct{ Name, LastError string }
			}
		}
	}
	o.must(json.NewDecoder(res.Body).Decode(&response))
	for _, rule := range response.Data.Groups[0].Rules {
		if rule.LastError != "" {
			o.Errorf("Prometheus cannot evaluate the rule %s: %s", rule.Name, rule.LastError)
		}
	}
}

// checkQuotaAlertAndDashboard needs onced's own label namespace, in an alert and in the dashboard.
func checkQuotaAlertAndDashboard(o operatorShell, s *shopClient) {
	const onced = "kubectl -n onced exec onced-0 -- onced "
	o.expectAlertAfter("OncedQuotaNear", func() {
		o.run(onced+"ns set roomy --max-records 1000 --max-bytes 1000000", onced+"ns set full --max-records 1", onced+"reserve -n full only-key --lease 1h")
	})
	if countPrometheusSeries(`ALERTS{alertname="OncedQuotaNear",namespace="full"}`) != 1 {
		o.Error("the alert does not name the namespace")
	}

	text, err := os.ReadFile(filepath.Join(repositoryRoot, "deploy/monitoring/dashboard.json"))
	o.must(err)
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	o.must(json.Unmarshal(text, &dashboard))

	s.assertNoDowntime(o, func() {
		for _, panel := range dashboard.Panels {
			for _, target := range panel.Targets {
				if strings.Contains(target.Expr, "$gateways") {
					continue // the chart's PodMonitor reads only nodes; test/monitoring checks these panels
				}
				expr := strings.NewReplacer("$job", "onced/onced", "$__rate_interval", "1m").Replace(target.Expr)
				// These are about faults, which have not happened, and about the archive, which is off.
				mayBeEmpty := strings.HasSuffix(expr, "> 0") ||
					regexp.MustCompile("conflict|overloaded|uncertain_total|resolved_total|replayed|archive").MatchString(expr)
				o.waitUntil("the dashboard has "+expr, func() bool { n := countPrometheusSeries(expr); return n > 0 || n == 0 && mayBeEmpty })
			}
		}
	})
	o.run(onced+"ns rm full --force", onced+"ns rm roomy --force")
}
