package gateway_test

import (
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
)

func newUploadRequest(path, key string) *http.Request {
	q := httptest.NewRequest("POST", path, strings.NewReader(multipartBody(`name="scan"; filename="scan.pdf"`, "%PDF")))
	q.Header.Set("Content-Type", multipartType)
	if key != "" {
		q.Header.Set("Idempotency-Key", key)
	}
	return q
}

// parseUploadToDisk returns the upload of a request, which it writes to a temporary file.
func parseUploadToDisk(t *testing.T, q *http.Request) *multipart.FileHeader {
	if err := q.ParseMultipartForm(0); err != nil {
		t.Errorf("parse the upload: %v", err)
		return nil
	}
	return q.MultipartForm.File["scan"][0]
}

func uploadExists(upload *multipart.FileHeader) bool {
	file, err := upload.Open()
	if err == nil {
		file.Close()
	}
	return err == nil
}

func TestMiddleware_DeletesTheFilesOfAnUpload(t *testing.T) {
	t.Parallel()
	gw := newTestGateway(t,
		gateway.Rule{Path: "/searched", Methods: []string{"PUT"}},
		gateway.Rule{Path: "/optional", KeyOptional: true},
		gateway.Rule{Path: "/body", KeyOptional: true, Keys: []gateway.KeySource{{Kind: "body", Name: "/key"}}},
		gateway.Rule{Path: "/observed", Mode: gateway.Observe},
		gateway.Rule{Path: "/guarded"})
	gw.startServerAndClient(http.NotFoundHandler()) // its clean-up waits for the guard

	for _, c := range []struct {
		path, key string
		panics    bool
	}{
		{"/searched", "", false},
		{"/searched", "", true},
		{"/optional", "", false},
		{"/optional", "", true},
		{"/body", "", false},
		{"/body", "", true},
		{"/observed", "order-0001", false},
		{"/observed", "order-0002", true},
		{"/guarded", "order-0003", false},
		{"/guarded", "order-0004", true},
		{"/other", "", true},
	} {
		var upload *multipart.FileHeader
		handler := gw.guard.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, q *http.Request) {
			if upload = parseUploadToDisk(t, q); c.panics {
				panic(http.ErrAbortHandler)
			}
		}))

		func() {
			defer func() {
				if panicked := recover() != nil; panicked != c.panics {
					t.Errorf("%+v: panicked = %t, want %t", c, panicked, c.panics)
				}
			}()
			handler.ServeHTTP(httptest.NewRecorder(), newUploadRequest(c.path, c.key))
		}()
		if upload == nil || uploadExists(upload) {
			t.Errorf("%+v: the upload was not parsed, or its file is left", c)
		}
	}
}

func TestMiddleware_KeepsTheUploadsThatAnOuterHandlerCanSee(t *testing.T) {
	t.Parallel()
	gw := newTestGateway(t, gateway.Rule{Path: "/optional", KeyOptional: true})
	handler := gw.guard.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, q *http.Request) { parseUploadToDisk(t, q) }))

	for path, parsedOutside := range map[string]bool{"/optional": true, "/other": false} {
		q := newUploadRequest(path, "")
		if parsedOutside {
			parseUploadToDisk(t, q)
		}
		handler.ServeHTTP(httptest.NewRecorder(), q)
		if !uploadExists(q.MultipartForm.File["scan"][0]) {
			t.Errorf("POST %s: the file is deleted, want it kept for the outer handler", path)
		}
		_ = q.MultipartForm.RemoveAll()
	}
}
