package gocallers

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"
)

// callHeader brings a call to the service. The body is the same for all calls of a key.
const callHeader = "Surge-Call"

// startServiceAndGatewayCallers starts the service, and returns a caller for each gateway.
func (p *program) startServiceAndGatewayCallers(service string, gateways []string) (callers []caller, err error) {
	if service == "" {
		return nil, errors.New("--gateways needs --service")
	}
	listener, err := net.Listen("tcp", service)
	if err != nil {
		return nil, err
	}
	go func() { _ = http.Serve(listener, http.HandlerFunc(p.serveOrder)) }()
	web := &http.Client{Timeout: 35 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 10_000}}
	for _, address := range gateways {
		callers = append(callers, func(c callParameters) (string, error) { return postToGateway(web, "http://"+address+"/orders", c) })
	}
	return callers, nil
}

func (p *program) serveOrder(w http.ResponseWriter, r *http.Request) {
	c, err := parseCall(r.Header.Get(callHeader))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	_, _ = io.WriteString(w, p.runEffectAndAwaitJobEnd(r.Context(), c))
}

func postToGateway(web *http.Client, url string, c callParameters) (string, error) {
	req, err := http.NewRequest(http.MethodPost, url, strings.NewReader(`"`+c.key+`"`))
	if err != nil {
		return "", err
	}
	req.GetBody = nil // or net/http may send a request with this key again
	req.Header.Set("Idempotency-Key", c.key)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set(callHeader, fmt.Sprintf("%s 0 %s %d 0 0", c.id, c.key, c.work.Milliseconds()))
	res, err := web.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	switch {
	case res.StatusCode == http.StatusOK:
		return string(body), err
	case strings.Contains(string(body), "idempotency_in_flight"):
		return "", errInFlight
	}
	return "", errors.New(res.Status)
}
