// Package pathmatch matches the paths of requests against the paths of rules, which may have
// placeholders such as {id}, and may end in /*. It also compares such patterns with each other.
//
// It works on strings, and knows neither rules nor requests. It has no goroutine and no lock, and
// nothing changes a Pattern once it is parsed.
package pathmatch
