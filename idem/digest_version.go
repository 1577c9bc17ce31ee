package idem

// A client names the rules by which it forms digests in a header of its reserves, and the record keeps
// that as its DigestVersion. Version 2 compares more of a request than clients that name none. Their
// digests may be tried only against a record without a version, or different requests would match again.
const (
	DigestVersionHeader = "Onced-Digest-Version"
	DigestVersion       = "2"
)
