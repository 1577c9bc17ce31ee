package scale

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// soakChartLink follows the table in the page.
const soakChartLink = "![Memory, goroutines, open files, disk and archive of each node over time](images/life.svg)\n"

// reportSoak adds the figures of judgeSoak to the table, and draws the picture. The picture goes beside the
// samples of -o, and into the page if the run has passed: failed is what went wrong so far.
func (r *runner) reportSoak(samples []soakSample, failed error) error {
	judged, err := judgeSoak(samples)
	err = errors.Join(failed, err)
	r.table = append(r.table, judged...)
	if len(samples) == 0 {
		return err
	}
	end := samples[len(samples)-1]
	var processor float64
	for _, n := range end.Nodes {
		processor += n.Processor
	}
	r.table.add("processor time of all nodes", processor, seconds, fmt.Sprintf("%.2f of a core", processor/end.Seconds))
	picture := soakChart(samples).svg()
	if r.JSON != "" {
		err = errors.Join(err, os.WriteFile(r.pathBesideSamples(".svg"), picture, 0o644))
	}
	if err == nil && r.Document != "" {
		err = os.WriteFile(filepath.Join(filepath.Dir(r.Document), "images", "life.svg"), picture, 0o644)
	}
	return err
}

// keepLogs copies the logs of the nodes beside the samples of -o.
func (r *runner) keepLogs(c *cluster) {
	if r.JSON == "" {
		return
	}
	for _, n := range c.Members {
		text, err := os.ReadFile(n.Log)
		if err == nil {
			err = os.WriteFile(r.pathBesideSamples("-"+n.ID+".log"), text, 0o644)
		}
		if err != nil {
			r.logf("life: the log of %s is not kept: %v", n.ID, err)
		}
	}
}

func (r *runner) pathBesideSamples(ending string) string {
	return strings.TrimSuffix(r.JSON, filepath.Ext(r.JSON)) + ending
}

func soakChart(samples []soakSample) chart {
	c := chart{
		title: "What three nodes have during a steady life", columns: 2,
		length: samples[len(samples)-1].Seconds / 60, unit: "min",
		greyTo: 0.25, greyMeans: "caches and the archive fill, and nothing is judged",
	}
	add := func(name string, u unit, of func(nodeSample) float64) {
		f := timeSeries{name: name, unit: string(u)}
		for node := range ageNodes {
			f.lines = append(f.lines, valuesOfNode(samples, node, of))
		}
		c.panels = append(c.panels, f)
	}
	for _, q := range quantities {
		add(q.name, q.unit, q.of)
	}
	add("kept keys", whole, func(r nodeSample) float64 { return r.KeptRecords })
	return c
}
