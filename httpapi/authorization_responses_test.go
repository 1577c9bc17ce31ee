package httpapi

import (
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

func TestTheRoleReadSeesNoStoredResponseOnAnyRoute(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t)
	ts.srv.EndStreams() // otherwise the event stream never ends
	asRoot := func(op, body string) *testResponse {
		return ts.request("POST", "/v1/namespaces/a/"+op, body, bearerHeader(root)...)
	}
	const response = `,"response":{"value":"swordfish","swordfish_password":"x","password":"x"}`
	for key, end := range map[string][2]string{
		"order-0001": {"commit", response},
		"order-0002": {"fail", `,"errorCode":"declined"` + response},
		"order-0003": {"commit", ""},
	} {
		claim := decodeResponseAs[idem.Answer](t, asRoot("reserve", `{"key":"`+key+`"}`).wantStatus(201))
		asRoot(end[0], `{"key":"`+key+`","token":"`+claim.Token+`"`+end[1]+`}`).wantStatus(200)
	}
	reader, writer := ts.createAPIToken(root, "monitor", "read", "*"), ts.createAPIToken(root, "shop", "write", "*")

	queries := map[string]string{"find": "?key=order-0001", "search": "?text=order"}
	var shownToWriter []string
	for _, rt := range ts.srv.routes {
		for _, m := range rt.methods {
			if m.verb != http.MethodGet || m.role > fsm.RoleRead {
				continue
			}
			path := strings.NewReplacer("{ns}", "a", "{key}", "order-0001", "{file}", "main.js").Replace(rt.path) + queries[m.name]
			got := string(ts.request("GET", path, "", bearerHeader(reader)...).raw)
			if strings.Contains(got, "swordfish") || strings.Contains(got, `"/password"`) {
				t.Errorf("GET %s shows the role read a part of a response: %s", path, got)
			}
			if strings.Contains(string(ts.request("GET", path, "", bearerHeader(writer)...).raw), "swordfish") {
				shownToWriter = append(shownToWriter, m.name)
				if !strings.Contains(got, `"responseWithheld":true`) {
					t.Errorf("GET %s does not tell the role read that there is a response: %s", path, got)
				}
			}
		}
	}
	if got := strings.Join(shownToWriter, " "); got != "record_get record_list find search" {
		t.Errorf("the role write sees the response on %q, want a record, the list, find and search", got)
	}

	records := decodeResponseAs[idem.RecordList](t, ts.request("GET", "/v1/namespaces/a/records", "", bearerHeader(reader)...)).Records
	if failed, bare := records[1], records[2]; failed.Status != "failed" || failed.ErrorCode != "declined" || bare.ResponseWithheld {
		t.Errorf("records for the role read = %+v, want the verdicts, and responseWithheld only where there is a response", records)
	}
	if got := ts.request("GET", "/v1/search?text=swordfish", "", bearerHeader(reader)...); len(got.valueAt("records").([]any)) > 0 {
		t.Errorf("a search matches a response: %s", got.raw)
	}
}
