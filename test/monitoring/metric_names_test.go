package monitoring_test

import (
	"encoding/json/v2"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/onced/onced/idem"
)

type prometheusRule struct {
	Record      string            `yaml:"record,omitempty"`
	Alert       string            `yaml:"alert"`
	Expr        string            `yaml:"expr"`
	Labels      map[string]string `yaml:"labels"`
	Annotations map[string]string `yaml:"annotations"`
}

// ruleFile is a rules file of Prometheus.
type ruleFile struct {
	Groups []ruleGroup `yaml:"groups"`
}

type ruleGroup struct {
	Name  string           `yaml:"name"`
	Rules []prometheusRule `yaml:"rules"`
}

func readRules(t *testing.T) (all []prometheusRule) {
	t.Helper()
	var file ruleFile
	if err := yaml.Unmarshal([]byte(readFile(t, "../../deploy/monitoring/alerts.yaml")), &file); err != nil {
		t.Fatal(err)
	}
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	if len(all) < 10 {
		t.Fatalf("read %d rules from alerts.yaml, want at least 10", len(all))
	}
	return all
}

type dashboardPanel struct {
	Title   string `json:"title"`
	Targets []struct {
		Expr   string `json:"expr"`
		Legend string `json:"legendFormat"`
	} `json:"targets"`
}

func readDashboardPanels(t *testing.T) []dashboardPanel {
	t.Helper()
	var dashboard struct {
		Panels []dashboardPanel `json:"panels"`
	}
	if err := json.Unmarshal([]byte(readFile(t, "../../deploy/monitoring/dashboard.json")), &dashboard); err != nil {
		t.Fatal(err)
	}
	if len(dashboard.Panels) < 10 {
		t.Fatalf("read %d panels from dashboard.json, want at least 10", len(dashboard.Panels))
	}
	return dashboard.Panels
}

// Each alert says what it means, and has a link to an explanation that exists.
func TestEachAlertHasSeverityTextsAndARunbookSection(t *testing.T) {
	t.Parallel()
	const page = "https://github.com/onced/onced/blob/main/docs/"
	handbook := readFile(t, "../../docs/repair/alerts.md")

	var alerts []string
	for _, r := range readRules(t) {
		if r.Alert == "" {
			continue
		}
		alerts = append(alerts, r.Alert)
		if s := r.Labels["severity"]; s != "page" && s != "ticket" && s != "info" {
			t.Errorf("%s: severity = %q, want page, ticket or info", r.Alert, s)
		}
		if r.Annotations["summary"] == "" || r.Annotations["description"] == "" {
			t.Errorf("%s lacks a summary or a description", r.Alert)
		}

		// The link leads to the alert's section, or straight to the page that this section names.
		_, section, _ := strings.Cut(handbook, "### "+r.Alert+"\n")
		section, _, _ = strings.Cut(section, "\n#")
		link, _ := strings.CutPrefix(r.Annotations["runbook_url"], page)
		own := link == "repair/alerts.md#"+strings.ToLower(r.Alert)
		fromHandbook := strings.TrimPrefix("../"+link, "../repair/")
		if !strings.HasPrefix(r.Annotations["runbook_url"], page) || !own && !strings.Contains(section, "]("+fromHandbook+")") {
			t.Errorf("the runbook_url of %s leads to %s, want its section or a page linked from there", r.Alert, link)
		}
	}

	explained := regexp.MustCompile(`(?m)^#+ (Onced\w+)$`).FindAllStringSubmatch(handbook, -1)
	for _, m := range explained {
		if !slices.Contains(alerts, m[1]) {
			t.Errorf("docs/repair/alerts.md explains %s, which is not in alerts.yaml", m[1])
		}
		alerts = slices.DeleteFunc(alerts, func(a string) bool { return a == m[1] })
	}
	if len(alerts) > 0 {
		t.Errorf("docs/repair/alerts.md does not explain %v", alerts)
	}
}

// labelsByMetric are the labels of each metric, with the values that were seen.
type labelsByMetric map[string]map[string][]string

func parseMetricLabels(text string) labelsByMetric {
	all := labelsByMetric{}
	sample := regexp.MustCompile(`(?m)^(\w+)(?:\{(.*)\})? \S+$`)
	label := regexp.MustCompile(`(\w+)="([^"]*)"`)
	for _, m := range sample.FindAllStringSubmatch(text, -1) {
		if all[m[1]] == nil {
			all[m[1]] = map[string][]string{"job": nil, "instance": nil, "pod": nil} // Prometheus adds them
		}
		for _, l := range label.FindAllStringSubmatch(m[2], -1) {
			all[m[1]][l[1]] = append(all[m[1]][l[1]], l[2])
		}
	}
	return all
}

var (
	metricSelector     = regexp.MustCompile(`\b(onced_\w+)(?:\{([^}]*)\})?`)
	labelMatcher       = regexp.MustCompile(`(\w+)(=~|!=|!~|=)["']([^"']*)["']`)
	groupingClause     = regexp.MustCompile(`\b(?:by|on|without|group_left|group_right) \(([^)]*)\)`)
	recordedMetricName = regexp.MustCompile(`\bonced:\w+:\w+`)
	legendLabel        = regexp.MustCompile(`\{\{\s*(?:\$labels\.|\.Labels\.)?(\w+)\s*\}\}`)
)

// findUnknownNames returns the names in an expression that no node has.
func (lm labelsByMetric) findUnknownNames(expr string) (all []string) {
	labels := map[string]bool{}
	for _, s := range metricSelector.FindAllStringSubmatch(expr, -1) {
		have, ok := lm[s[1]]
		if !ok {
			all = append(all, s[1])
			continue
		}
		for l := range have {
			labels[l] = true
		}

		for _, m := range labelMatcher.FindAllStringSubmatch(s[2], -1) {
			values, ok := have[m[1]]
			if !ok {
				all = append(all, s[1]+" by "+m[1])
			}
			for value := range strings.SplitSeq(m[3], "|") {
				if values != nil && !slices.Contains(values, value) && !slices.Contains(rareOutcomes, value) {
					all = append(all, s[1]+" with "+m[1]+" "+value)
				}
			}
		}
	}

	if recordedMetricName.MatchString(expr) || strings.Contains(expr, "(up{") {
		labels["job"], labels["instance"] = true, true
	}
	for _, g := range groupingClause.FindAllStringSubmatch(expr, -1) {
		for l := range strings.SplitSeq(g[1], ",") {
			if l = strings.TrimSpace(l); l != "" && !labels[l] {
				all = append(all, "label "+l)
			}
		}
	}
	return all
}

// rareOutcomes are outcomes that do not happen in a healthy cluster.
var rareOutcomes = []string{
	string(idem.CodeUnavailable), string(idem.CodeOverloaded), string(idem.CodeDuplicate),
	string(idem.CodeInFlight), string(idem.CodeUncertain), string(idem.CodeKeyExpired),
	string(idem.CodeQuotaExceeded), string(idem.CodeUpgradeNeeded), "caller_unknown", "refused",
}

// warningKindsInSource returns the kinds of warnings in the source of a node.
func warningKindsInSource(t *testing.T) (kinds []string) {
	for _, file := range []string{
		"cluster/warnings.go",
		"cluster/internal/maintenance/growth.go",
		"cluster/internal/clock/watcher.go",
		"internal/archive/status.go",
		"internal/backup/schedule_warnings.go",
		"cmd/onced/internal/server/publish_warnings.go",
	} {
		for _, m := range regexp.MustCompile(`Kind: +"(\w+)"`).FindAllStringSubmatch(readFile(t, "../../"+file), -1) {
			kinds = append(kinds, m[1])
		}
	}
	return kinds
}

// A real node or gateway has every metric, label and value that the alerts and the dashboard use.
// An expression with a wrong name has no result, so its alert would never fire.
func TestAlertsAndDashboardUseOnlyExistingMetrics(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "--archive", t.TempDir())
	c.makeCallsOfEveryKind()
	status, text := c.callNode(0, "GET", "/metrics", "")
	if status != 200 {
		t.Fatalf("GET /metrics = %d %s, want 200", status, text)
	}
	text += c.startGateway("shop", startUpstream(t), "127.0.0.1").sendRequestsAndScrapeMetrics(t)
	exported := parseMetricLabels(text + "onced_warning{kind=\"backups_fail\"} 1\n") // a healthy node has none
	exported["onced_warning"]["kind"] = warningKindsInSource(t)

	records := map[string]bool{}
	for _, r := range readRules(t) {
		if r.Record != "" {
			records[r.Record] = true
		}
	}

	seen := map[string]bool{}
	check := func(where, expr string) {
		for _, m := range exported.findUnknownNames(expr) {
			t.Errorf("%s uses %s, which no node or gateway exports", where, m)
		}
		for _, name := range recordedMetricName.FindAllString(expr, -1) {
			if !records[name] {
				t.Errorf("%s uses %s, which no rule records", where, name)
			}
		}
		for _, s := range metricSelector.FindAllStringSubmatch(expr, -1) {
			seen[s[1]] = true
		}
	}

	for _, r := range readRules(t) {
		check(r.Alert+r.Record, r.Expr)
		check(r.Alert, r.Annotations["description"])
	}
	for _, p := range readDashboardPanels(t) {
		for _, target := range p.Targets {
			check(p.Title, target.Expr)
			for _, l := range legendLabel.FindAllStringSubmatch(target.Legend, -1) {
				if !strings.Contains(target.Expr, l[1]) {
					t.Errorf("%s: the legend shows %s, and the expression has none", p.Title, l[1])
				}
			}
		}
	}

	if len(seen) < 20 {
		t.Errorf("checked only the metrics %v, want at least 20", slices.Sorted(maps.Keys(seen)))
	}
	for _, bad := range []string{"onced_record", `onced_records{state="a"}`, `onced_records{status="unsure"}`, "sum by (space) (onced_records)"} {
		if len(exported.findUnknownNames(bad)) == 0 {
			t.Errorf("the check did not find the wrong name in %s", bad)
		}
	}
}
