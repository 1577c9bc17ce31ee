package cli

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/textfile"
)

// maxArgumentBytes limits how much is read for one argument. It is more than the API
// accepts, so that the user sees the API's own error.
const maxArgumentBytes = 4 << 20

// ReadJSONArgument reads the JSON value of a flag: the text itself, @FILE, or - for
// standard input. It returns the text unchanged, with the same digits, member order and
// escapes.
func (a *App) ReadJSONArgument(flag, value string) (jsontext.Value, error) {
	text := []byte(value)
	var err error
	switch {
	case value == "-":
		text, err = io.ReadAll(io.LimitReader(a.Stdin, maxArgumentBytes))
	case strings.HasPrefix(value, "@"):
		var f *os.File
		if f, err = os.Open(value[1:]); err == nil {
			text, err = io.ReadAll(io.LimitReader(f, maxArgumentBytes))
			f.Close()
		}
	}
	if err == nil {
		text, err = textfile.Decode(text)
	}
	if err != nil {
		return nil, UsageErrorf("%s: %v", flag, err)
	}

	v := jsontext.Value(text)
	if !v.IsValid() {
		var any any
		return nil, &ExitError{
			ExitUsage,
			fmt.Sprintf("%s is not JSON: %v", flag, json.Unmarshal(text, &any)),
			"put JSON in single quotes, text in double quotes within: " + flag + ` '{"amount":10}'  or  ` + flag + ` '"text"'`,
		}
	}
	return v, nil
}

// MarshalBody returns the JSON body of a call.
func MarshalBody(body any) ([]byte, error) {
	b, err := json.Marshal(body, jsontext.PreserveRawStrings(true))
	if err != nil {
		return nil, &ExitError{ExitInternal, err.Error(), ""}
	}
	return b, nil
}

// UnmarshalResponse parses a 2xx response. It ignores members that this binary does not
// know, because the node may be newer.
func UnmarshalResponse(r *apicall.Response, to any) error {
	if err := json.Unmarshal(r.Body, to, jsontext.AllowDuplicateNames(false)); err != nil {
		return &ExitError{
			ExitInternal,
			fmt.Sprintf("cannot parse the node's response: %v", err),
			"check --endpoints and ONCED_ENDPOINTS",
		}
	}
	return nil
}
