package triage

import "testing"

func TestPatternReplacesIDsInPathsByWildcards(t *testing.T) {
	for operation, want := range map[string]string{
		"POST /orders/7/pay": "POST /orders/*/pay",
		"POST /v1/orders/550e8400-e29b-41d4-a716-446655440000": "POST /v1/orders/*",
		"PUT /v2beta1/users/ann@example.com/cards/ch_81/":      "PUT /v2beta1/users/*/cards/*/",
		"POST /customers/cus_NffrFeUfNVzHib/payment_methods":   "POST /customers/*/payment_methods",
		"POST /orders/7:cancel":                                "POST /orders/*:cancel",
		"POST /hooks/12 ?0123456789abcdef":                     "POST /hooks/* ?0123456789abcdef",
		"/orders/7":                                            "/orders/*",
		"POST /orders/bulk/pay":                                "",
		"POST /oauth2/3ds/createPaymentIntent":                 "",
		"POST /shop.v1.Orders/Pay":                             "",
		"charges.create2":                                      "",
		"":                                                     "",
	} {
		if want == "" {
			want = operation
		}
		if got := Pattern(operation); got != want || Pattern(got) != got {
			t.Errorf("%q has the pattern %q, want %q", operation, got, want)
		}
	}
}
