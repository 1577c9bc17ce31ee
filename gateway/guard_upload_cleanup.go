package gateway

import "net/http"

// withUploadCleanup returns a handler that calls next, and then deletes the temporary files of an upload
// that next has parsed. net/http does so only for its own request, of which the guard passes on a copy,
// and not after a panic. received is the request that the guard got.
func withUploadCleanup(next http.Handler, received *http.Request) http.Handler {
	if received.MultipartForm != nil { // those files belong to the outer handler that has parsed them
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		returned := false
		defer func() {
			outerHandlerHasForm := returned && q == received
			if q.MultipartForm != nil && !outerHandlerHasForm {
				_ = q.MultipartForm.RemoveAll() // as in net/http: next may have moved a file
			}
		}()
		next.ServeHTTP(w, q)
		returned = true
	})
}
