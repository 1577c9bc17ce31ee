package cli

import (
	"cmp"
	"encoding/hex"
	"net/url"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/client"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/netaddr"
	"github.com/onced/onced/internal/pki"
	"github.com/onced/onced/internal/textfile"
)

func AddAPITokenFileFlag(cmd *cobra.Command, file *string) {
	cmd.Flags().StringVar(file, "token-file", "",
		"file with the API token (default $ONCED_TOKEN, or the file in $ONCED_TOKEN_FILE)")
}

// apiTokenSource returns the token from the environment, or the name of the file that has
// it. The flag wins over the environment. Both are "" if there is no token.
func (a *App) apiTokenSource(flag string) (token, file string) {
	if flag != "" {
		return "", flag
	}
	if token := strings.TrimSpace(a.Getenv("ONCED_TOKEN")); token != "" {
		return token, ""
	}
	return "", a.Getenv("ONCED_TOKEN_FILE")
}

// loadAPIToken returns the token to send to the endpoints, or "" if there is none.
func (a *App) loadAPIToken(flag string, endpoints []string) (string, error) {
	token, file := a.apiTokenSource(flag)
	if file != "" {
		b, err := textfile.Read(file)
		if err != nil {
			return "", UsageErrorf("--token-file %s: %v", file, RootCause(err))
		}
		if token = strings.TrimSpace(string(b)); token == "" {
			return "", UsageErrorf("--token-file %s: the file is empty", file)
		}
	}
	if token == "" {
		return "", nil
	}

	if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		if file != "" {
			return "", UsageErrorf(
				"--token-file %s: the file must contain only the token, which is printable ASCII without spaces", file)
		}
		return "", UsageErrorf("the API token contains a space, a line break or another invalid character: copy it again")
	}

	for _, e := range endpoints {
		if u, err := url.Parse(e); err == nil && u.Scheme != "https" && !netaddr.IsLoopback(u.Hostname()) {
			return "", &ExitError{
				ExitUsage, "refusing to send the API token to " + e + ": the connection is not encrypted",
				"use an https:// endpoint; for a cluster without TLS, unset ONCED_TOKEN and omit --token-file",
			}
		}
	}
	return token, nil
}

// APITokenClientOption passes the API token to package client, which rereads a token file by itself.
func (a *App) APITokenClientOption(flag string) client.Option {
	token, file := a.apiTokenSource(flag)
	if file != "" {
		return client.WithTokenFile(file)
	}
	return client.WithToken(token)
}

// TLSAndLineageFlags says how a client command and the nodes of https:// endpoints authenticate each
// other, and which cluster the command is for.
type TLSAndLineageFlags struct{ caFile, clientCert, Lineage string }

func (t *TLSAndLineageFlags) AddFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&t.caFile, "ca-file", "",
		"CA certificates for https:// endpoints (default $ONCED_CA_FILE, or the system's)")
	cmd.Flags().StringVar(&t.clientCert, "client-cert", "",
		"client certificate; its private key is in the same file, or beside it in FILE.key "+
			"(default $ONCED_CLIENT_CERT, or none)")
	cmd.Flags().StringVar(&t.Lineage, "lineage", "",
		"refuse any cluster but the one with this lineage, as onced status shows it "+
			"(default $ONCED_LINEAGE, or the first that responds)")
}

// WantedLineage returns the lineage that the flag or the environment names, or "".
func (t *TLSAndLineageFlags) WantedLineage(a *App) string {
	return strings.TrimSpace(cmp.Or(t.Lineage, a.Getenv("ONCED_LINEAGE")))
}

// TLSFiles returns the files that the flags or the environment name.
func (t *TLSAndLineageFlags) TLSFiles(a *App) pki.Files {
	return pki.Files{
		CA:   cmp.Or(t.caFile, a.Getenv("ONCED_CA_FILE")),
		Cert: cmp.Or(t.clientCert, a.Getenv("ONCED_CLIENT_CERT")),
	}
}

// ClientOptions returns the options for package client to use these files.
func (t *TLSAndLineageFlags) ClientOptions(a *App) []client.Option {
	f := t.TLSFiles(a)
	return []client.Option{client.WithCAFile(f.CA), client.WithClientCertificate(f.Cert), client.WithLineage(t.WantedLineage(a))}
}

func (t *TLSAndLineageFlags) LoadCertificates(a *App) (*pki.Source, error) {
	if lineage := t.WantedLineage(a); lineage != "" && idem.CheckLineage(lineage) != nil {
		return nil, UsageErrorf("--lineage or ONCED_LINEAGE is %s: use the id that onced status shows, or any", strconv.Quote(lineage))
	}
	s, err := pki.Open(t.TLSFiles(a), nil, nil)
	if err != nil {
		return nil, &ExitError{
			ExitUsage,
			err.Error(),
			"set other files with --ca-file and --client-cert, or ONCED_CA_FILE and ONCED_CLIENT_CERT",
		}
	}
	return s, nil
}

func HashSecretHex(secret string) string { return hex.EncodeToString(fsm.HashSecret(secret)) }
