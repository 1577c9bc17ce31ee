package recipes

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"unicode/utf8"

	"github.com/onced/onced/client"
)

// Webhook receives events whose sender repeats them until it gets a 2xx. The id of an
// event is its key. Verify the sender's signature before this handler.
// It panics if the name is not valid.
func (name Named) Webhook(c *client.Client, handle func(event []byte) error) http.Handler {
	if err := name.check(); err != nil {
		panic(err)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		event, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
		if err != nil {
			http.Error(w, "the event could not be read", http.StatusBadRequest)
			return
		}
		key, err := name.key("event", "webhook", r.Header.Get("Webhook-Id"))
		if err != nil {
			http.Error(w, "the event has no usable Webhook-Id", http.StatusBadRequest)
			return
		}
		call := client.Call{Key: key, Operation: "webhook", Request: string(event)}
		if !utf8.Valid(event) {
			call.Request = map[string][]byte{"bytes": event}
		}
		_, err = client.Do(r.Context(), c, call, func(context.Context, client.Attempt) (bool, error) { return true, handle(event) }, client.Detached())
		switch after(err) {
		case done, failed:
			w.WriteHeader(http.StatusNoContent)
			return
		case person:
			slog.Error("an event needs a person", "key", key, "cause", err)
		}
		http.Error(w, "not now", http.StatusServiceUnavailable) // the sender will try again
	})
}
