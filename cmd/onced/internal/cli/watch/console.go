package watch

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/consoleproxy"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/pki"
)

func consoleCommand(a *cli.App) *cobra.Command {
	var (
		client cli.APIClient
		port   int
		noOpen bool
	)
	cmd := &cobra.Command{
		Use:   "console",
		Short: "Open the web console in a browser",
		Long: `Serve the cluster's web console on a local address, and open it in a browser if there
is a desktop. The console uses your API token and certificates, so anyone with the
address has your permissions: do not share it. It is valid until this command exits.

On a machine without a browser, choose a port and forward it with ssh:

  ssh -L 4800:127.0.0.1:4800 HOST onced console --port 4800`,
		Example: "  onced console\n  onced console --port 4800 --no-open",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if port < 0 || port > 65535 {
				return cli.UsageErrorf("--port %d: use 1 to 65535, or 0 for any free port", port)
			}
			return serveConsole(cmd.Context(), a, &client, port, !noOpen)
		},
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().IntVar(&port, "port", 0, "local port (default: any free port)")
	cmd.Flags().BoolVar(&noOpen, "no-open", false, "print the address without opening a browser")
	client.AddFlags(cmd)
	return cmd
}

// serveConsole serves the console until ctx ends.
func serveConsole(ctx context.Context, a *cli.App, client *cli.APIClient, port int, open bool) error {
	who, err := describeConsoleIdentity(ctx, a, client)
	if err != nil {
		return err
	}
	proxy, err := newConsoleProxy(a, client)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	if err != nil {
		return cli.NewExitError(
			cli.ExitUnavailable,
			fmt.Sprintf("port %d: %v", port, cli.RootCause(err)),
			"choose another --port, or leave it out",
		)
	}
	server := &http.Server{Handler: proxy, ReadHeaderTimeout: 10 * time.Second}
	stop := context.AfterFunc(ctx, func() { _ = server.Close() })
	defer stop()

	origin := "http://" + listener.Addr().String()
	address := origin + proxy.SecretPath()
	if client.Out.JSON {
		err = a.PrintJSON(map[string]string{"address": address})
	} else {
		_, err = fmt.Fprintf(a.Stdout, "The console, %s:\n\n  %s\n\n"+
			"Anyone with this address has the same permissions. Ctrl-C stops the console.\n", who, address)
	}
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	if columns, _ := cli.TerminalSizeOfWriter(a.Stdout); open && columns > 0 {
		defer openBrowser(a, origin+proxy.NewOneTimePath())()
	}
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return cli.NewExitError(cli.ExitInternal, fmt.Sprintf("the console stopped: %v", err), "")
	}
	return nil
}

// newConsoleProxy returns a proxy that reaches the nodes as client does.
func newConsoleProxy(a *cli.App, client *cli.APIClient) (*consoleproxy.Proxy, error) {
	endpoints, err := client.LoadEndpointsAndToken(a)
	if err != nil {
		return nil, err
	}
	certificates, err := client.TrustFlags.LoadCertificates(a)
	if err != nil {
		return nil, err
	}
	transport := apicall.NewTransport(certificates, client.Timeout, pki.OperatorProtocol)
	transport.ResponseHeaderTimeout = client.Timeout + time.Second
	cfg := consoleproxy.Config{
		Transport: transport,
		Lineage:   client.TrustFlags.WantedLineage(a),
		Token:     client.Token,
		RootCause: cli.RootCause,
	}
	for _, e := range endpoints {
		u, err := url.Parse(e)
		if err != nil {
			return nil, cli.UsageErrorf("%s: %v", e, err)
		}
		cfg.Nodes = append(cfg.Nodes, u)
	}
	return consoleproxy.New(cfg), nil
}

// describeConsoleIdentity returns a phrase that says as whom the console acts.
func describeConsoleIdentity(ctx context.Context, a *cli.App, client *cli.APIClient) (string, error) {
	r, err := client.Do(ctx, a, "GET", "/v1/whoami", nil, 0)
	if err != nil {
		return "", a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "console"}, client.Out)
	}
	var who idem.Identity
	if err := cli.UnmarshalResponse(r, &who); err != nil {
		return "", err
	}
	if !who.Credentials {
		return "for a cluster without credentials", nil
	}
	return fmt.Sprintf("as %s, with the role %s", who.Name, who.Role), nil
}

// openBrowser opens an address in a browser, if there is a desktop. It ignores
// failures, because the address has already been printed. Every user of this machine
// can see the arguments of running programs, and could open the address before the
// browser does. So the browser gets the name of a page that only its own user can read,
// and that redirects to the address. close removes the page.
func openBrowser(a *cli.App, address string) (close func()) {
	program := []string{"xdg-open"}
	switch runtime.GOOS {
	case "darwin":
		program = []string{"open"}
	case "windows":
		program = []string{"rundll32", "url.dll,FileProtocolHandler"}
	default:
		if a.Getenv("DISPLAY") == "" && a.Getenv("WAYLAND_DISPLAY") == "" {
			return func() {}
		}
	}
	page, err := writeTempRedirectHTMLFile(address)
	if err != nil {
		return func() {}
	}
	browser := exec.Command(program[0], append(program[1:], page)...)
	if browser.Start() == nil {
		go func() { _ = browser.Wait() }()
	}
	return func() { _ = os.Remove(page) }
}

// writeTempRedirectHTMLFile writes an HTML page that redirects to an address. The page is in the home
// directory, because a browser in a sandbox often cannot read other directories.
func writeTempRedirectHTMLFile(address string) (name string, err error) {
	home, err := os.UserHomeDir()
	if err != nil {
		return "", err
	}
	f, err := os.CreateTemp(home, "onced-console-*.html") // readable only by its owner
	if err != nil {
		return "", err
	}
	_, err = fmt.Fprintf(f, `<!doctype html><meta name="referrer" content="no-referrer">`+
		`<meta http-equiv="refresh" content="0; url=%s"><title>onced</title>`, address)
	if err = errors.Join(err, f.Close()); err != nil {
		_ = os.Remove(f.Name())
	}
	return f.Name(), err
}
