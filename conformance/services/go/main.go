// Command go is the service of conformance/README.md. Without arguments it uses the Go
// middleware. With -gateway it runs that gateway in front of the bare handler, and with
// -unguarded it has no guard at all.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
)

var (
	address      = "127.0.0.1:" + os.Getenv("PORT")
	prefix       = os.Getenv("PREFIX")
	paths        = []string{"/guarded/*", "/starred/*", "/orders/{id}/pay"}
	guardedPaths = append(strings.Fields(os.Getenv("MORE_PATHS")), paths...)
	methods      = strings.Fields(cmp.Or(os.Getenv("METHODS"), "POST PUT DELETE"))
)

// The service is also built against releases: without sentkey.go, before 0.2.0 without current.go,
// and before 0.1.0 without released.go. Those files set these.
var (
	addSentKey   = func(*gateway.Rule) {}
	addOmitted   = func(*gateway.Rule) {}
	webhookRules = func() []gateway.Rule { return nil }
	addRedrive   = func(*gateway.Rule) {}
	addAttempt   = func(*runReport, *http.Request) {}
	setAction    = func(context.Context, gateway.Action) {}
)

func main() {
	binary := flag.String("gateway", "", "the onced binary to run as a gateway")
	unguarded := flag.Bool("unguarded", false, "use no guard")
	flag.Parse()
	c, err := client.New(client.WithEndpoints(strings.Split(os.Getenv("ONCED_ENDPOINTS"), ",")...),
		client.WithNamespace(os.Getenv("NAMESPACE")))
	if err != nil {
		log.Fatal(err)
	}

	mux := http.NewServeMux()
	for _, path := range append(paths, "/bare/*") {
		mux.Handle(strings.TrimSuffix(path, "*"), handler{c})
	}
	switch {
	case *binary != "":
		log.Fatal(runGateway(*binary, httptest.NewServer(withOuterHeaders(http.StripPrefix(prefix, mux))).URL))
	case *unguarded:
		log.Fatal(http.ListenAndServe(address, withOuterHeaders(http.StripPrefix(prefix, mux))))
	}

	guard, err := gateway.New(gateway.Config{Client: c, Rules: guardRules()})
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(http.ListenAndServe(address, withOuterHeaders(http.StripPrefix(prefix, guard.Middleware(mux)))))
}

func withOuterHeaders(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Frame-Options", "DENY")
		if origin := r.Header.Get("Origin"); origin != "" {
			w.Header().Set("Access-Control-Allow-Origin", origin)
		}
		next.ServeHTTP(w, r)
	})
}

func guardRules() (list []gateway.Rule) {
	for _, path := range guardedPaths {
		rule := gateway.Rule{
			Path:      path,
			Operation: os.Getenv("OPERATION"),
			Methods:   methods,
			Caller:    gateway.Caller{Kind: gateway.CallerNone},
		}
		switch os.Getenv("CALLER") {
		case "user":
			rule.Caller = gateway.CallerFunc(userOf)
		case "":
			rule.Caller = gateway.Caller{}
		}
		rule.Keys, rule.KeyOptional = []gateway.KeySource{keySource()}, os.Getenv("KEY_REQUIRED") == "false"
		rule.StatusOnly = os.Getenv("RECORD") == "status"
		addRedrive(&rule)
		addOmitted(&rule)
		addSentKey(&rule)
		list = append(list, rule)
	}
	return append(list, webhookRules()...)
}

func keySource() gateway.KeySource {
	if pointer := os.Getenv("KEY_POINTER"); pointer != "" {
		return gateway.KeySource{Kind: gateway.FromBody, Name: pointer}
	}
	return gateway.KeySource{Kind: gateway.FromHeader, Name: cmp.Or(os.Getenv("KEY_HEADER"), "Idempotency-Key")}
}

func userOf(r *http.Request) (string, error) {
	switch user := r.Header.Get("X-User"); user {
	case "raise":
		return "", errors.New("the session has expired")
	case "object":
		return fmt.Sprint(&user), nil
	default:
		return user, nil
	}
}

func runGateway(binary, upstream string) error {
	file := fmt.Sprintf("%s/gateway-%d.toml", os.TempDir(), os.Getpid())
	config := fmt.Sprintf("listen = %q\nadmin-listen = '127.0.0.1:0'\nupstream = %q\n"+
		"endpoints = [%q]\nnamespace = %q\ntrusted-proxies = ['127.0.0.1']\n",
		address, upstream, os.Getenv("ONCED_ENDPOINTS"), os.Getenv("NAMESPACE"))
	config += configLine("caller", map[string]string{"user": "header:X-User", "none": "none"}[os.Getenv("CALLER")])
	if keep := os.Getenv("KEEP_SENT_KEY"); keep != "" {
		config += "keep-sent-key = " + keep + "\n"
	}

	for _, path := range guardedPaths {
		config += fmt.Sprintf("[[routes]]\npath = %q\nmethods = ['%s']\n"+
			"key = [%q]\nkey-required = %t\n",
			prefix+path, strings.Join(methods, "', '"), keySource(), os.Getenv("KEY_REQUIRED") != "false")
		if os.Getenv("CALLER") != "" { // otherwise each version has its default
			config += "preserve-host = true\n"
		}
		config += configLine("operation", os.Getenv("OPERATION")) +
			configLine("redrive-for", os.Getenv("REDRIVE_FOR")) +
			configLine("on-omitted", os.Getenv("ON_OMITTED")) +
			configLine("record", os.Getenv("RECORD"))
	}
	if secret := os.Getenv("WEBHOOK_SECRET"); secret != "" {
		if err := os.WriteFile(file+".secret", []byte(secret), 0o600); err != nil {
			return err
		}
		config += "[[routes]]\npath = '/bare/hook'\npreset = 'github-webhook'\n" +
			configLine("secret-file", file+".secret")
	}
	config += "[[routes]]\npath = '/*'\nmethods = []\n"

	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return err
	}
	cmd := exec.Command(binary, "gateway", "--config", file)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd.Run()
}

// configLine returns a line of the gateway's file, or none for an empty value: a release may
// not know the name.
func configLine(name, value string) string {
	if value == "" {
		return ""
	}
	return fmt.Sprintf("%s = %q\n", name, value)
}
