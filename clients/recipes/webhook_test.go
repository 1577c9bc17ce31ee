package recipes_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/onced/onced/clients/recipes"
	"github.com/onced/onced/oncedtest"
)

func TestWebhookHandlesEachEventOnce(t *testing.T) {
	t.Parallel()
	runs := 0
	h := recipes.Named("").Webhook(oncedtest.New(t).Client(), func(event []byte) error {
		if runs++; string(event) == "bad" {
			return errWorkFailed
		}
		return nil
	})
	for _, event := range []struct {
		id, body string
		want     int
	}{{"0001", "paid", 204}, {"0001", "paid", 204}, {"0002", "bad", 503}, {"0002", "bad", 503}} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", strings.NewReader(event.body))
		r.Header.Set("Webhook-Id", event.id)
		if h.ServeHTTP(w, r); w.Code != event.want {
			t.Errorf("delivery of event %s: status = %d, want %d", event.id, w.Code, event.want)
		}
	}
	if runs != 2 {
		t.Errorf("the handler ran %d times for two events that came twice, want 2", runs)
	}
}
