// Package recording captures a response while it is sent (Recorder), turns it into the JSON of a
// record (Encode), and sends it again from there (Decode, Response.Replay).
//
// It owns a stored format: that JSON. Records outlive an upgrade, and gateways of two releases share
// them. So Decode must read what every release has written, and Encode must add no member: an older
// gateway would replay all the JSON of such a record as its body.
//
// It writes to the caller's http.ResponseWriter, and knows neither rules nor the cluster. Its only
// goroutine is the timer of a delayed flush, and its only lock is Recorder.mu, which keeps that timer
// and the handler apart.
package recording
