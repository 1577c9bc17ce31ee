// Package payload reads the body of a request, finds values in it as a service would (in JSON, in
// forms, and under compression), and says what the digest of the request covers.
//
// It owns a stored format: a record has the digest of DigestFields.MarshalCanonical. If those bytes
// change for some request, its retry across an upgrade is refused as a different request. The stored
// hashes of credentials depend on AppendLengthPrefixed in the same way.
//
// It knows neither rules nor the cluster, and writes no response: Read only sets the read deadline and
// the size limit of the connection. It has no lock. A Request caches what it has parsed, so one
// goroutine at a time may use it. CheckMethodFieldsInBody starts the only goroutine, which searches
// a large form while the service reads it, and ends with the body or the request.
package payload
