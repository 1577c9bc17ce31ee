package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
)

// runReport describes one run of the handler to the runner.
type runReport struct {
	Headers  map[string]string `json:"headers"`
	Body     []byte            `json:"body"`
	Attempt  uint32            `json:"attempt,omitempty"`
	EffectID string            `json:"effectId,omitempty"`
}

// handlerPlan is what the runner asks the handler to do.
type handlerPlan struct {
	Do, File string
	Status   int
	Headers  [][2]string
	Body     []byte
}

func reportToRunner(path string, run *runReport) (p handlerPlan) {
	body, _ := json.Marshal(run) // strings and numbers
	response, err := http.Post(os.Getenv("RUNNER")+path, "application/json", bytes.NewReader(body))
	if err != nil {
		panic(err)
	}
	defer response.Body.Close()
	if err := json.NewDecoder(response.Body).Decode(&p); err != nil {
		panic(err)
	}
	return p
}

type handler struct{ client *client.Client }

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("X-Refuse") != "" {
		http.Error(w, "refused", http.StatusUnauthorized)
		return
	}

	run := &runReport{Headers: map[string]string{}}
	for name, lines := range r.Header {
		run.Headers[name] = strings.Join(lines, ", ")
	}
	run.Body, _ = io.ReadAll(r.Body) // refusing a cut body is up to the guard
	addAttempt(run, r)

	p := reportToRunner("/run", run)
	for _, header := range p.Headers {
		w.Header().Add(header[0], header[1])
	}

	switch p.Do {
	case "raise", "sdk-error", "mapped-error": // net/http has no error handlers
		panic("the handler broke")
	case "not-started":
		setAction(r.Context(), gateway.Release)
		http.Error(w, "the bank is closed", http.StatusInternalServerError)
	case "failed":
		setAction(r.Context(), gateway.Fail)
		http.Error(w, "declined", http.StatusInternalServerError)
	case "nested":
		call := client.Call{Key: "nested-" + r.Header.Get("X-Trial"), Operation: "nested", Request: 1}
		_, err := client.Do(r.Context(), h.client, call, func(context.Context, client.Attempt) (int, error) {
			return 0, client.NotStarted(errors.New("the bank is closed"))
		})
		panic(err)
	case "throw":
		http.Error(w, "refused", p.Status)
	case "file":
		http.ServeFile(w, r, p.File)
	case "stream", "raise-midway":
		writeAndFlush(w, p.Status, p.Body[:5])
		if p.Do == "raise-midway" {
			panic("the stream broke")
		}
		_, _ = w.Write(p.Body[5:])
	case "after", "raise-after":
		w.Header().Set("Content-Length", strconv.Itoa(len(p.Body)))
		w.Header().Set("Connection", "close") // or the panic would break a gateway's next request
		writeAndFlush(w, p.Status, p.Body)
		if p.Do == "after" {
			reportToRunner("/after", run)
		}
		panic("the work after the answer broke")
	default:
		w.WriteHeader(p.Status)
		_, _ = w.Write(p.Body)
	}
}

func writeAndFlush(w http.ResponseWriter, status int, body []byte) {
	w.WriteHeader(status)
	_, _ = w.Write(body)
	_ = http.NewResponseController(w).Flush()
}
