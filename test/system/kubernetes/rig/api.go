//go:build linux

package rig

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
)

const apiServer = "https://" + HostIP + ":6443"

type jsonObject = map[string]any

// metadata has the fields that the stand-ins read. So have the other types of the API.
type metadata struct {
	Name, Namespace, UID       string
	Labels                     map[string]string
	DeletionGracePeriodSeconds *int // set once it is being deleted
}

type apiClient struct {
	token string
	http  *http.Client
}

// insecureTransport checks no certificate. The kubelet's probes do not either.
func insecureTransport() *http.Transport {
	return &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
}

func newAPIClient() *apiClient {
	return &apiClient{"rig-" + rand.Text(), &http.Client{Transport: insecureTransport()}}
}

func (a *apiClient) open(method, path string, body any) (io.ReadCloser, error) {
	var content []byte
	if body != nil {
		content, _ = json.Marshal(body)
	}
	req, err := http.NewRequest(method, apiServer+path, bytes.NewReader(content))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+a.token)
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/strategic-merge-patch+json")
	}
	res, err := a.http.Do(req)
	if err != nil {
		return nil, err
	}
	if res.StatusCode >= 300 {
		defer res.Body.Close()
		text, _ := io.ReadAll(res.Body)
		return nil, fmt.Errorf("%s %s: %s: %s", method, path, res.Status, text)
	}
	return res.Body, nil
}

// call sends body as JSON, and decodes the response into result. Both may be nil.
func (a *apiClient) call(method, path string, body, result any) error {
	response, err := a.open(method, path, body)
	if err != nil {
		return err
	}
	defer response.Close()
	if result == nil {
		_, err = io.Copy(io.Discard, response)
		return err
	}
	return json.NewDecoder(response).Decode(result)
}

// watchObjects calls onChange for each object at path and for each change, one at a time. It ends the
// process if the watch breaks, because the stand-ins would be blind from then on.
func watchObjects[T any](c *Cluster, path string, onChange func(item T, deleted bool)) {
	go func() {
		stream, err := c.api.open("GET", path+"?watch=true&resourceVersion=0&timeoutSeconds=86400", nil)
		for events := json.NewDecoder(stream); err == nil; {
			var event struct {
				Type   string
				Object T
			}
			if err = events.Decode(&event); err == nil {
				onChange(event.Object, event.Type == "DELETED")
			}
		}
		log.Fatalf("rig: the watch of %s has ended: %v", path, err)
	}()
}
