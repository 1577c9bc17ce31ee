package apicall

import "testing"

// A discovered address is used only if it can be reached by, and is safe for, this
// client.
func TestDiscoveredAddressIsUsedOnlyIfSafeAndReachable(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ from, address, want string }{
		{"http://n1:4747", "n2:4747", "http://n2:4747"},
		{"https://n1:4747", "n2:4747", "https://n2:4747"},
		{"http://n1:4747", "http://n2:4747", "http://n2:4747"},
		{"https://n1:4747", "http://n2:4747", ""}, // the token would be sent unencrypted
		{"http://n1:4747", "https://n2:4747", ""},
		{"http://n1:4747", "127.0.0.1:4747", ""}, // loopback would be a different host for the client
		{"http://n1:4747", "localhost:4747", ""},
		{"http://n1:4747", "0.0.0.0:4747", ""},
		{"http://n1:4747", "[::]:4747", ""},
		{"http://127.0.0.1:4747", "127.0.0.1:4757", "http://127.0.0.1:4757"},
		{"http://proxy/onced", "n2:4747", ""},
		{"http://n1:4747", "n2:4747/path", ""},
		{"http://n1:4747", "", ""},
		{"http://n1:4747", "a b", ""},
	} {
		e, err := parseEndpoint(test.from)
		if err != nil {
			t.Fatal(err)
		}

		got := ""
		if n := e.trustedEndpointForMember(test.address); n != nil {
			got = n.base
		}
		if got != test.want {
			t.Errorf("the address %s, discovered at %s, becomes the endpoint %q, want %q",
				test.address, test.from, got, test.want)
		}
	}
}
