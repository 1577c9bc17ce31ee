//go:build linux

package rig

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// A stand-in for the Prometheus Operator, with a real Prometheus.

// PrometheusURL is where StartPrometheus listens.
const PrometheusURL = "http://127.0.0.1:9090"

const operatorGroup = "monitoring.coreos.com"

// AddPrometheusCRDs lets the API server store PodMonitors and PrometheusRules.
func (c *Cluster) AddPrometheusCRDs() error {
	var err error
	for _, kind := range []string{"PodMonitor", "PrometheusRule"} {
		plural := strings.ToLower(kind) + "s"
		schema := jsonObject{"openAPIV3Schema": jsonObject{"type": "object", "x-kubernetes-preserve-unknown-fields": true}}
		err = errors.Join(err, c.api.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", jsonObject{
			"metadata": jsonObject{"name": plural + "." + operatorGroup},
			"spec": jsonObject{
				"group": operatorGroup, "scope": "Namespaced", "names": jsonObject{"kind": kind, "plural": plural},
				"versions": []jsonObject{{"name": "v1", "served": true, "storage": true, "schema": schema}},
			},
		}, nil))
	}
	return err
}

type secretKey struct{ Name, Key string }

type podMonitor struct {
	Spec struct {
		Selector            struct{ MatchLabels map[string]string }
		PodMetricsEndpoints []struct {
			Port, Scheme                   string
			HonorLabels                    bool
			Authorization                  struct{ Credentials secretKey }
			Relabelings, MetricRelabelings []jsonObject
			TLSConfig                      struct {
				ServerName string
				CA         struct{ Secret secretKey }
			}
		}
	}
}

// StartPrometheus runs Prometheus with the PodMonitor and the PrometheusRule of this name,
// until stop is called. It scrapes every 2 s, and each alert waits for 4 s.
func (c *Cluster) StartPrometheus(namespace, name string) (stop func(), err error) {
	var monitor podMonitor
	var rules struct {
		Spec struct {
			Groups []struct {
				Name  string       `json:"name"`
				Rules []jsonObject `json:"rules"`
			} `json:"groups"`
		}
	}
	path := "/apis/" + operatorGroup + "/v1/namespaces/" + namespace
	err = errors.Join(c.api.call("GET", path+"/podmonitors/"+name, nil, &monitor),
		c.api.call("GET", path+"/prometheusrules/"+name, nil, &rules))
	if err != nil {
		return nil, err
	}

	for _, group := range rules.Spec.Groups {
		for _, rule := range group.Rules {
			if rule["for"] != nil {
				rule["for"] = "4s"
			}
		}
	}

	dir, err := os.MkdirTemp(c.Dir, "prometheus-")
	if err != nil {
		return nil, err
	}

	endpoint := monitor.Spec.PodMetricsEndpoints[0]
	discovery := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(c.scrapeTargets(namespace, name, monitor.Spec.Selector.MatchLabels["app"], endpoint.Port))
	}))
	settings := jsonObject{
		"global":     jsonObject{"scrape_interval": "2s", "evaluation_interval": "2s"},
		"rule_files": []string{"rules.json"},
		"scrape_configs": []jsonObject{{
			"job_name":               "podMonitor/" + namespace + "/" + name + "/0",
			"scheme":                 endpoint.Scheme,
			"honor_labels":           endpoint.HonorLabels,
			"authorization":          jsonObject{"credentials_file": "token"},
			"tls_config":             jsonObject{"ca_file": "ca.crt", "server_name": endpoint.TLSConfig.ServerName},
			"http_sd_configs":        []jsonObject{{"url": discovery.URL, "refresh_interval": "1s"}},
			"relabel_configs":        inSnakeCase(endpoint.Relabelings),
			"metric_relabel_configs": inSnakeCase(endpoint.MetricRelabelings),
		}},
	}

	err = errors.Join(
		writeJSON(filepath.Join(dir, "prometheus.json"), settings), writeJSON(filepath.Join(dir, "rules.json"), rules.Spec),
		c.writeSecretValue(filepath.Join(dir, "token"), namespace, endpoint.Authorization.Credentials),
		c.writeSecretValue(filepath.Join(dir, "ca.crt"), namespace, endpoint.TLSConfig.CA.Secret),
	)
	out, logErr := os.Create(filepath.Join(c.logDir, "prometheus.log"))
	if err := errors.Join(err, logErr); err != nil {
		return nil, err
	}
	defer out.Close()

	cmd := exec.Command("prometheus", "--config.file=prometheus.json", "--storage.tsdb.path=data",
		"--web.listen-address="+strings.TrimPrefix(PrometheusURL, "http://"))
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, out, out
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		discovery.Close()
	}, nil
}

// scrapeTargets returns the pods with the labels that the Operator gives them. A pod that is not
// scheduled has no address, and is no target.
func (c *Cluster) scrapeTargets(namespace, monitor, app, portName string) []jsonObject {
	targets := []jsonObject{}
	for _, p := range c.podsIn(namespace) {
		for _, port := range p.main[0].Ports {
			if p.Metadata.Labels["app"] != app || port.Name != portName {
				continue
			}
			targets = append(targets, jsonObject{
				"targets": []string{fmt.Sprintf("%s:%d", p.ip, port.ContainerPort)},
				"labels": jsonObject{
					"job": namespace + "/" + monitor, "namespace": namespace, "pod": p.Metadata.Name,
					"container": p.main[0].Name, "endpoint": portName,
					"__meta_kubernetes_namespace": namespace, "__meta_kubernetes_pod_name": p.Metadata.Name,
				},
			})
		}
	}
	return targets
}

var capitalLetter = regexp.MustCompile(`[A-Z]`)

// inSnakeCase turns the Operator's relabelings into those of Prometheus.
func inSnakeCase(steps []jsonObject) []jsonObject {
	turned := []jsonObject{}
	for _, step := range steps {
		fields := jsonObject{}
		for name, value := range step {
			fields[strings.ToLower(capitalLetter.ReplaceAllString(name, "_$0"))] = value
		}
		turned = append(turned, fields)
	}
	return turned
}

func writeJSON(file string, content any) error {
	text, err := json.Marshal(content)
	if err != nil {
		return err
	}
	return os.WriteFile(file, text, 0o600)
}

func (c *Cluster) writeSecretValue(file, namespace string, key secretKey) error {
	var s secret
	if err := c.api.call("GET", "/api/v1/namespaces/"+namespace+"/secrets/"+key.Name, nil, &s); err != nil {
		return err
	}
	return os.WriteFile(file, s.Data[key.Key], 0o600)
}
