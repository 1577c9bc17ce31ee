package peers

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var shortJob = job{timing: timing{measured: 200 * time.Millisecond}, work: guard, callers: 2, mark: func() error { return nil }}

func TestAWrongAnswerEndsTheRun(t *testing.T) {
	right := func(context.Context, string) error { return nil }
	wrong := func(context.Context, string) error { return errWrong }
	for name, c := range map[string]calls{
		"under load":     {guard: wrong, replay: right},
		"when read back": {guard: right, replay: wrong},
	} {
		c.close = func() {}
		if _, err := runCallers(t.Context(), shortJob, false, func() (calls, error) { return c, nil }); !errors.Is(err, errWrong) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAProxyThatRunsTheServiceTwiceEndsTheRun(t *testing.T) {
	var p proxy
	if err := p.startService(); err != nil {
		t.Fatal(err)
	}
	defer p.end()
	twice := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.service.Config.Handler.ServeHTTP(w, r)
		p.service.Config.Handler.ServeHTTP(httptest.NewRecorder(), r)
	}))
	defer twice.Close()
	p.address = twice.Listener.Addr().String()
	if _, err := p.run(t.Context(), shortJob); err == nil || !strings.Contains(err.Error(), "the service ran") {
		t.Error(err)
	}
}

func TestJoinedCallersShareASendAndItsError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sent, proceed := make(chan []int, 100), make(chan struct{})
		const pipelines = 2
		send := joined(pipelines, func(_ context.Context, items ...int) error {
			sent <- items
			<-proceed
			return fmt.Errorf("%d items", len(items))
		})
		errs := make([]error, pipelines+5)
		for i := range errs {
			go func() { errs[i] = send(t.Context(), i) }()
			synctest.Wait()
		}
		if len(sent) != pipelines {
			t.Errorf("%d sends are under way", len(sent))
		}
		close(proceed)
		synctest.Wait()
		for i, err := range errs {
			if want := map[bool]string{true: "1 items", false: "5 items"}[i < pipelines]; fmt.Sprint(err) != want {
				t.Errorf("caller %d: %v, want %s", i, err, want)
			}
		}
	})
}
