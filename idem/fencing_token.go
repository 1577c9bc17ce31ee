package idem

import (
	"strconv"
	"strings"
)

// ParseToken parses a token of the API: a decimal number from 1 to 2^64-1, without
// sign, leading zeros, spaces or separators. So each token has one spelling. If s is
// empty the error has CodeTokenMissing, otherwise CodeInvalidRequest. 0 is never a
// valid token; commands and records use it for "no token".
func ParseToken(s string) (uint64, *Error) {
	if strings.TrimSpace(s) == "" {
		return 0, &Error{Code: CodeTokenMissing, Detail: "token is missing: send the fencing token from the reserve response"}
	}
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return 0, invalidFencingTokenError()
		}
	}
	if s[0] == '0' {
		return 0, invalidFencingTokenError()
	}
	token, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return 0, invalidFencingTokenError()
	}
	return token, nil
}

func invalidFencingTokenError() *Error {
	return invalidRequestError("token must be a decimal number as in the reserve response: " +
		"digits only, no leading zero, at most 18446744073709551615")
}

// FormatToken formats a token for ParseToken.
func FormatToken(token uint64) string { return strconv.FormatUint(token, 10) }
