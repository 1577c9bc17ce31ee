package gateway_test

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"testing"

	"github.com/onced/onced/gateway"
)

func TestSoftFail_LenientMatchLeavesTheKeyUncertain(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		echo := func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.WriteString(w, r.URL.Query().Get("body"))
		}
		gw, _ := guard(startCluster(t), echo, gateway.Rule{SoftFail: []gateway.Match{
			{Pointer: "/ok", Value: "false"}, {Pointer: "/errors/1/text", Value: `"refusée"`},
		}})
		for i, c := range []struct{ body, want string }{
			{"\ufeff{\"ok\":false}", "uncertain"},
			{"\ufeff\n\ufeff{\"ok\":false}", "uncertain"},
			{"{\"a\":\"\xe9\",\"ok\":false}", "uncertain"},
			{"{\"errors\":[1,{\"text\":\"refus\xe9e\"}]}", "uncertain"},
			{`{"a":"\ud83d","ok":false}`, "uncertain"},
			{`{"a":1,"a":2,"ok":false}`, "uncertain"},
			{`{"ok":true,"ok":false}`, "uncertain"},
			{`{"ok":false,"ok":true}`, "uncertain"},
			{`{"errors":[1,{"text":"refusée"}],"errors":null}`, "uncertain"},

			{`{"ok":false}`, "released"},
			{"{\"ok\":false,\"a\":\"\xe9\",\"a\":2}", "released"},
			{"\ufeff{\"ok\":true}", "committed"},
			{"{\"a\":\"\xe9\",\"a\":2,\"ok\":true}", "committed"},
			{`{"ok":false`, "committed"},
			{"", "committed"},
		} {
			key := fmt.Sprintf("order-%04d", i)
			response := gw.post("/pay?body="+url.QueryEscape(c.body), key, "{}")
			if got := gw.getRecord(t, key).Status; got != c.want || string(response.body) != c.body {
				t.Errorf("after %q the key is %s and the caller has %q, want %s and that body", c.body, got, response.body, c.want)
			}
		}
	})
}
