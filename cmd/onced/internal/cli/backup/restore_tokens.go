package backup

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/cmdline"
)

// printTokensAndRedactions prints which API tokens and redactions the new cluster has.
func printTokensAndRedactions(a *cli.App, flags *restoreOrRecoverFlags) {
	o, later := flags.checker.Outline, flags.checker.Later
	tokens, tokensAsOf, redactionsAsOf := o.Credentials, "then", "the restored point"
	if later != nil {
		printChangedTokens(a, later.ChangedCredentials(), flags.oldTokens)
		fmt.Fprintf(a.Stdout, "Later redactions that are repeated from the archive: %d.\n", later.Redactions())
		redactionsAsOf = idem.Timestamp(flags.checker.LaterKnownUpTo.Time.Std())
		if !flags.oldTokens {
			tokens, tokensAsOf = later.Credentials(), "at "+redactionsAsOf
		}
	}

	var names []string
	admin := ""
	for _, c := range tokens.List() {
		names = append(names, c.Name)
		if c.May(fsm.RoleAdmin, fsm.AllNamespaces) && (admin == "" || c.Name == "admin") {
			admin = c.Name
		}
	}
	if len(names) > 0 {
		fmt.Fprintf(a.Stdout, "Tokens are as they were %s: %s. "+
			"One that was removed or rotated since WORKS AGAIN; check with: onced token ls\n",
			tokensAsOf, cli.JoinUpToTenNames(names))
	}
	if admin != "" {
		fmt.Fprintln(a.Stdout, lostAdminTokenAdvice(flags.checker.Config, o.Self.ID, admin))
	}
	fmt.Fprintf(a.Stdout, "Redactions made after %s are undone, so those responses are back. "+
		"To repeat them, see docs/security/erase.md\n", redactionsAsOf)
}

// printChangedTokens prints each token that the former cluster changed after the restored point.
func printChangedTokens(a *cli.App, changes []fsm.CredentialChange, undone bool) {
	switch {
	case len(changes) == 0:
		return
	case undone:
		fmt.Fprintln(a.Stdout, "--old-tokens UNDOES these later changes of API tokens:")
	default:
		fmt.Fprintln(a.Stdout, "These later changes of API tokens are kept. If a thief made one, restore with --old-tokens instead:")
	}

	rights := func(c *fsm.Credential) string { return fsm.RoleName(c.Role) + " of " + strings.Join(c.Namespaces, ",") }
	var lines []string
	for _, c := range changes {
		switch {
		case c.After == nil:
			lines = append(lines, "  revoked\t"+c.Name+"\t"+rights(c.Before))
		case c.Before == nil:
			lines = append(lines, "  created\t"+c.Name+"\t"+rights(c.After))
		case rights(c.Before) == rights(c.After):
			lines = append(lines, "  rotated\t"+c.Name+"\t"+rights(c.After))
		default:
			lines = append(lines, "  replaced\t"+c.Name+"\t"+rights(c.After)+", was "+rights(c.Before))
		}
	}
	_ = cli.PrintTable(a.Stdout, lines...)
}

// lostAdminTokenAdvice says how the node's certificate, which counts as an admin, gets a new token.
func lostAdminTokenAdvice(c server.Config, nodeID, admin string) string {
	advice, dir, endpoint := "Calls need a token. If the admin's token is lost, ", c.TLSDir(), c.HTTPAdvertise
	if dir == "" {
		dir, endpoint = "rescue/"+nodeID+"/tls", strings.Replace(endpoint, "http://", "https://", 1)
		host, _, _ := net.SplitHostPort(strings.TrimPrefix(endpoint, "https://"))
		advice += fmt.Sprintf("make a certificate (onced init --dir rescue %s), start the node with --tls-dir %s, and ",
			cmdline.Quote(nodeID+"="+host), dir)
	}

	certificate := filepath.Join(dir, "tls.crt")
	if _, err := os.Stat(certificate); err != nil {
		certificate = filepath.Join(dir, "node.crt")
	}
	return advice + fmt.Sprintf("run on this machine:\n  ONCED_TOKEN= onced token rotate %s --overlap 0s --endpoints %s --ca-file %s --client-cert %s",
		admin, endpoint, cmdline.Quote(filepath.Join(dir, "ca.crt")), cmdline.Quote(certificate))
}
