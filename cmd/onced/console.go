package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
)

func (a *app) consoleCommand() *cobra.Command {
	var (
		client apiClient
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
				return usagef("--port %d: use 1 to 65535, or 0 for any free port", port)
			}
			return a.console(cmd.Context(), &client, port, !noOpen)
		},
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().IntVar(&port, "port", 0, "local port (default: any free port)")
	cmd.Flags().BoolVar(&noOpen, "no-open", false, "print the address without opening a browser")
	client.addFlags(cmd)
	return cmd
}

// console serves the console until ctx ends.
func (a *app) console(ctx context.Context, client *apiClient, port int, open bool) error {
	who, err := a.whoami(ctx, client)
	if err != nil {
		return err
	}
	door, err := a.newConsoleDoor(client)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	if err != nil {
		return &exitError{exitUnavailable, fmt.Sprintf("port %d: %v", port, rootCause(err)), "choose another --port, or leave it out"}
	}
	server := &http.Server{Handler: door, ReadHeaderTimeout: 10 * time.Second}
	stop := context.AfterFunc(ctx, func() { _ = server.Close() })
	defer stop()

	address := "http://" + listener.Addr().String() + consoleDoorPath
	if client.out.json {
		err = a.printJSON(map[string]string{"address": address + door.secret})
	} else {
		_, err = fmt.Fprintf(a.stdout, "The console, %s:\n\n  %s\n\nAnyone with this address has the same permissions. Ctrl-C stops the console.\n", who, address+door.secret)
	}
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	if columns, _ := screenOf(a.stdout); open && columns > 0 {
		defer a.openBrowser(address + door.ticket())()
	}
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return &exitError{exitInternal, fmt.Sprintf("the console stopped: %v", err), ""}
	}
	return nil
}

// whoami returns a phrase that says as whom the console acts.
func (a *app) whoami(ctx context.Context, client *apiClient) (string, error) {
	r, err := client.do(ctx, a, "GET", "/v1/whoami", nil, 0)
	if err != nil {
		return "", a.callError(err, called{verb: "console"}, client.out)
	}
	var who idem.Identity
	if err := unmarshalReply(r, &who); err != nil {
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
func (a *app) openBrowser(address string) (close func()) {
	program := []string{"xdg-open"}
	switch runtime.GOOS {
	case "darwin":
		program = []string{"open"}
	case "windows":
		program = []string{"rundll32", "url.dll,FileProtocolHandler"}
	default:
		if a.getenv("DISPLAY") == "" && a.getenv("WAYLAND_DISPLAY") == "" {
			return func() {}
		}
	}
	page, err := pageTo(address)
	if err != nil {
		return func() {}
	}
	browser := exec.Command(program[0], append(program[1:], page)...)
	if browser.Start() == nil {
		go func() { _ = browser.Wait() }()
	}
	return func() { _ = os.Remove(page) }
}

// pageTo writes an HTML page that redirects to an address. The page is in the home
// directory, because a browser in a sandbox often cannot read other directories.
func pageTo(address string) (name string, err error) {
	home, err := os.UserHomeDir()
	if err != nil {
		return "", err
	}
	f, err := os.CreateTemp(home, "onced-console-*.html") // readable only by its owner
	if err != nil {
		return "", err
	}
	_, err = fmt.Fprintf(f, `<!doctype html><meta name="referrer" content="no-referrer"><meta http-equiv="refresh" content="0; url=%s"><title>onced</title>`, address)
	if err = errors.Join(err, f.Close()); err != nil {
		_ = os.Remove(f.Name())
	}
	return f.Name(), err
}
