package apicall

import "testing"

func TestErrorSuggestsHTTPSWhenANodeExpectsTLS(t *testing.T) {
	t.Parallel()
	answer := &Response{Status: 400, Body: []byte("This port speaks HTTPS: write https:// for http://\n")}
	if got := (&NotFromNodeError{Endpoint: "http://n1:4747", Response: answer}).Error(); got != "http://n1:4747 expects TLS: use https://" {
		t.Errorf("the error for plain HTTP at a TLS port is %q, want the advice to use https://", got)
	}
}
