package gateway_test

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
)

const (
	chromiumAccept = "text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,*/*;q=0.8,application/signed-exchange;v=b3;q=0.7"
	turboAccept    = "text/vnd.turbo-stream.html, text/html, application/xhtml+xml"
	formType       = "application/x-www-form-urlencoded"
)

func (gw *testGateway) submitForm(path, key string, headers ...string) testResponse {
	return gw.post(path, key, "card=1", append([]string{"Content-Type", formType, "Accept", chromiumAccept}, headers...)...)
}

func TestErrorPage_GoesOnlyToABrowsersFormOrNavigation(t *testing.T) {
	t.Parallel()
	gw := startProxy(t, "http://"+unusedAddress(t), gateway.Rule{})
	for _, c := range []struct {
		contentType, fetchMode, accept string
		wantPage                       bool
	}{
		{formType, "", chromiumAccept, true},
		{formType + ";charset=UTF-8", "cors", turboAccept, true},
		{"Multipart/Form-Data; boundary=x", "", "Application/XHTML+XML;q=0.5", true},
		{"text/plain", "navigate", chromiumAccept, true},
		{"text/plain", "cors", chromiumAccept, false},
		{"application/json", "", chromiumAccept, false},
		{formType, "navigate", "", false},
		{formType, "", "*/*", false},
		{formType, "", "text/html, image/gif, image/jpeg, */*; q=.2", false},
		{formType, "", "application/xhtml+xml;q=0", false},
		{formType, "", "application/xhtml+xml, application/json;q=0.1", false},
		{formType, "navigate", "application/problem+json, application/xhtml+xml", false},
	} {
		resp := gw.post("/pay", "", "card=1", "Content-Type", c.contentType, "Sec-Fetch-Mode", c.fetchMode, "Accept", c.accept)
		isPage := resp.header.Get("Content-Type") == "text/html; charset=utf-8" && strings.HasPrefix(string(resp.body), "<!DOCTYPE html>")
		if resp.status != 400 || isPage != c.wantPage || !isPage && resp.code != "idempotency_key_missing" {
			t.Errorf("%+v: response = %d %s, want 400, and a page: %v", c, resp.status, resp.body, c.wantPage)
		}
	}
}

func TestErrorPage_KeepsTheHeadersAndEscapesTheRequestID(t *testing.T) {
	t.Parallel()
	const id = `<script>"&`
	gw := startProxy(t, "http://"+unusedAddress(t), gateway.Rule{})
	page := gw.submitForm("/pay", "order-0001", "X-Request-Id", id)
	problem := gw.submitForm("/pay", "order-0001", "X-Request-Id", id, "Accept", "*/*")

	if body := string(page.body); !strings.Contains(body, "&lt;script&gt;&#34;&amp;") || strings.Contains(body, id) {
		t.Errorf("page = %s, want the request id as text", body)
	}
	if length := page.header.Get("Content-Length"); length != strconv.Itoa(len(page.body)) {
		t.Errorf("Content-Length = %s, want %d", length, len(page.body))
	}
	for _, name := range []string{"Content-Type", "Content-Length", "Date"} {
		page.header.Del(name)
		problem.header.Del(name)
	}
	if got, want := fmt.Sprint(page.status, page.header), fmt.Sprint(problem.status, problem.header); got != want {
		t.Errorf("status and headers of the page = %s, want those of the JSON, %s", got, want)
	}
}

func TestErrorPage_InvitesARetryOnlyIfNothingWasSent(t *testing.T) {
	t.Parallel()
	crash := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	crashing := startProxy(t, startQuietServer(t, crash), gateway.Rule{Path: "/pay", KeyOptional: true})
	unreachable := startProxy(t, "http://"+unusedAddress(t), gateway.Rule{})
	unavailable := startProxy(t, "http://"+unusedAddress(t), gateway.Rule{Namespace: "missing"})

	const retry, checking, unconfirmed = "Please try again", "We are checking", "We cannot confirm"
	for _, c := range []struct {
		resp       testResponse
		code, says string
	}{
		{unreachable.submitForm("/pay", "order-0001"), "upstream_unreachable", retry},
		{unavailable.submitForm("/pay", "order-0001"), "idempotency_unavailable", retry},
		{crashing.submitForm("/pay", "order-0001"), "idempotency_uncertain", checking},
		{crashing.submitForm("/pay", "order-0001"), "idempotency_uncertain", checking},
		{crashing.submitForm("/pay?card=2", "order-0001"), "idempotency_key_conflict", unconfirmed},
		{unreachable.submitForm("/pay", ""), "idempotency_key_missing", "not accepted"},
		{crashing.submitForm("/pay", ""), "upstream_failed", unconfirmed},
		{crashing.send("GET", "/other", "", "", "Sec-Fetch-Mode", "navigate", "Accept", chromiumAccept), "route_not_found", "cannot be shown"},
	} {
		page := string(c.resp.body)
		if !strings.Contains(page, "<code>"+c.code+"</code>") || !strings.Contains(page, c.says) || strings.Contains(page, "try again") != (c.says == retry) {
			t.Errorf("%s: page = %s, want the code %s and the words %q", c.resp.request, page, c.code, c.says)
		}
	}
}

func TestErrorPage_OfARefusedRetryShowsTheKey(t *testing.T) {
	t.Parallel()
	gw := startProxy(t, startQuietServer(t, func(http.ResponseWriter, *http.Request) {}), gateway.Rule{ActionHeader: true})
	gw.submitForm("/pay", "order-0001")
	for _, path := range []string{"/pay", "/pay?card=2"} {
		if page := gw.submitForm(path, "order-0001").body; !strings.Contains(string(page), "<code>order-0001</code>") {
			t.Errorf("retry at %s: page = %s, want the key in it", path, page)
		}
	}
}

func TestErrorPage_DoesNotHideAnInnerGuardFromTheOuterOne(t *testing.T) {
	t.Parallel()
	var shop countingService
	tc := startCluster(t)
	inner, _ := tc.upgradeAndNewGatewayWithLog(t, gateway.Rule{})
	gw, _ := proxyStarter(t)(tc, inner.guard.Middleware(http.HandlerFunc(shop.serveReceipt)).ServeHTTP, gateway.Rule{})

	gw.submitForm("/pay", "order-0001")
	gw.assertKeyStatus(t, "order-0001", "released")
	shop.assertRuns(t, 0)
}
