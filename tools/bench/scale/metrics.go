package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// metrics are the metrics of a node at one moment, by name and labels in the format of
// Prometheus.
type metrics map[string]float64

// parseMetrics parses the text format of Prometheus, without timestamps and exemplars.
func parseMetrics(text string) (metrics, error) {
	m := metrics{}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		at := strings.LastIndexByte(line, ' ')
		if at < 0 {
			return nil, fmt.Errorf("metrics: no value in %q", line)
		}
		v, err := strconv.ParseFloat(line[at+1:], 64)
		if err != nil {
			return nil, fmt.Errorf("metrics: %q: %w", line, err)
		}
		m[line[:at]] = v
	}
	return m, nil
}

// sum returns the sum of all series with that name.
func (m metrics) sum(name string) (sum float64) {
	for series, v := range m {
		if base, _, _ := strings.Cut(series, "{"); base == name {
			sum += v
		}
	}
	return sum
}

// applied is a histogram of how long log entries of one kind took to apply, by upper
// bounds of buckets: the difference between two scrapes.
type applied map[float64]float64

func (m metrics) applied(entry string) applied {
	a := applied{}
	for series, v := range m {
		var bound string
		if n, _ := fmt.Sscanf(series, `onced_apply_duration_seconds_bucket{entry="`+entry+`",le=%q}`, &bound); n == 1 {
			le, err := strconv.ParseFloat(bound, 64)
			if err == nil {
				a[le] = v
			}
		}
	}
	return a
}

func (a applied) add(b applied, times float64) {
	for le, v := range b {
		a[le] += times * v
	}
}

// quantile returns, in seconds, the smallest bound that a fraction q of the entries did
// not exceed. Without entries it returns infinity, which nobody takes for a good figure.
func (a applied) quantile(q float64) float64 {
	for _, le := range slices.Sorted(maps.Keys(a)) {
		if a[le] > 0 && a[le] >= q*a[math.Inf(1)] {
			return le
		}
	}
	return math.Inf(1)
}

// plainHTTP opens a connection for each request, because a kept connection would not
// show whether a node accepts new ones.
var plainHTTP = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

// ask sends one request, and returns the body of a 2xx answer.
func ask(ctx context.Context, method, url, body string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	res, err := plainHTTP.Do(req)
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

func scrape(ctx context.Context, url string) (metrics, error) {
	text, err := ask(ctx, http.MethodGet, url+"/metrics", "")
	if err != nil {
		return nil, err
	}
	return parseMetrics(text)
}
