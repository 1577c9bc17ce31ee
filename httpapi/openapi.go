package httpapi

import (
	_ "embed"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"net/http"

	"go.yaml.in/yaml/v4"
)

//go:embed openapi.yaml
var openAPISource []byte

// openAPIDocument returns openapi.yaml as JSON.
func openAPIDocument() ([]byte, error) {
	var doc any
	if err := yaml.Unmarshal(openAPISource, &doc); err != nil {
		return nil, fmt.Errorf("openapi.yaml: %w", err)
	}
	return json.Marshal(doc, json.Deterministic(true))
}

// serveOpenAPI responds with the description of this API.
func (c *call) serveOpenAPI() *reply {
	doc, err := c.srv.openAPI()
	if err != nil {
		return c.errorReply(c.logInternalError("%v", err))
	}
	return &reply{status: http.StatusOK, outcome: "ok", body: jsontext.Value(doc)}
}
