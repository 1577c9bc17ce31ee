package scale

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// metrics are the metrics of a node at one moment, by name.
type metrics map[string]*dto.MetricFamily

func parseMetrics(text string) (metrics, error) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	return parser.TextToMetricFamilies(strings.NewReader(text))
}

// sum returns the sum of all series of a gauge or a counter.
func (m metrics) sum(name string) float64 { return sumOf(m[name].GetMetric()) }

func sumOf(series []*dto.Metric) (sum float64) {
	for _, s := range series {
		sum += s.GetGauge().GetValue() + s.GetCounter().GetValue()
	}
	return sum
}

// plainHTTP opens a connection for each request, because a kept connection would not
// show whether a node accepts new ones.
var plainHTTP = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

// sendRequest sends one request, and returns the body of a 2xx response.
func sendRequest(ctx context.Context, method, url, body string) (string, error) {
	return sendRequestWith(ctx, plainHTTP, "", method, url, body)
}

func sendRequestWith(ctx context.Context, client *http.Client, token, method, url, body string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	res, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %s", method, url, res.Status, b)
	}
	return string(b), err
}

func scrapeMetrics(ctx context.Context, url string) (metrics, error) {
	text, err := sendRequest(ctx, http.MethodGet, url+"/metrics", "")
	if err != nil {
		return nil, err
	}
	return parseMetrics(text)
}

// scrape also reads the metrics of a node with TLS and tokens.
func (c *cluster) scrape(ctx context.Context, n *node) (metrics, error) {
	text, err := sendRequestWith(ctx, c.Client, c.Token, http.MethodGet, n.URL+"/metrics", "")
	if err != nil {
		return nil, err
	}
	return parseMetrics(text)
}

// sumInNamespace returns the sum of the series of one namespace.
func (m metrics) sumInNamespace(name, namespace string) float64 {
	elsewhere := func(s *dto.Metric) bool {
		return !slices.ContainsFunc(s.GetLabel(), func(l *dto.LabelPair) bool {
			return l.GetName() == "namespace" && l.GetValue() == namespace
		})
	}
	return sumOf(slices.DeleteFunc(slices.Clone(m[name].GetMetric()), elsewhere))
}
