package cli

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/onced/onced/client"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/errcode"
)

const NoClusterHint = "check that a cluster is running at --endpoints or ONCED_ENDPOINTS; to start one locally: onced dev"

// ErrorHintSubject names the command, namespace and key of a call, for the hint after an error.
type ErrorHintSubject struct {
	Verb      string // reserve, commit, ...
	Namespace string
	Key       string
	AttemptID string // for reserve; a repeated call must carry it
}

// CommandLineWithNamespace returns a command line for the namespace of the call.
func (s ErrorHintSubject) CommandLineWithNamespace(words string) string {
	if s.Namespace != "" && s.Namespace != DefaultNamespace {
		words += " -n " + s.Namespace
	}
	return "onced " + words
}

// CommandLineForKey returns a command line about a key. A key that begins with a dash would be
// taken for a flag, so it comes last, after "--".
func (s ErrorHintSubject) CommandLineForKey(verb, key string, flags ...string) string {
	words := verb + " " + key
	if strings.HasPrefix(key, "-") {
		words, flags = verb, append(flags, "--", key)
	}
	return strings.Join(append([]string{s.CommandLineWithNamespace(words)}, flags...), " ")
}

// ExplainCallError converts an error of APIClient.Do into the error that ends the command: the
// problem in words, its exit code, and what to type next. With -o json it also prints
// the problem's body on stdout, for programs.
func (a *App) ExplainCallError(err error, subject ErrorHintSubject, out OutputFormat) error {
	if exitErr := AsExitError(err); exitErr != nil {
		if notFromNode, ok := errors.AsType[*apicall.NotFromNodeError](err); ok && notFromNode.Sent {
			exitErr.Hint = cmp.Or(a.retryHint(subject, true), exitErr.Hint)
		}
		return exitErr
	}
	if errors.Is(err, context.Canceled) {
		return &ExitError{ExitInterrupted, "interrupted", a.retryHint(subject, true)}
	}

	if noResponse, ok := errors.AsType[*apicall.NoResponseError](err); ok {
		hint := cmp.Or(ConnectionErrorHint(noResponse.Err), NoClusterHint)
		if noResponse.Sent {
			hint = a.retryHint(subject, true)
		}
		if errors.Is(noResponse.Err, client.ErrWrongCluster) {
			return &ExitError{ExitUnavailable, noResponse.Err.Error(), hint}
		}
		return &ExitError{ExitUnavailable, fmt.Sprintf("no node responded: %v", noResponse.Err), hint}
	}

	refusal, ok := errors.AsType[*apicall.Refusal](err)
	if !ok {
		return &ExitError{ExitInternal, err.Error(), ""}
	}
	if out.JSON && len(refusal.Body) > 0 {
		fmt.Fprintf(a.Stdout, "%s\n", bytes.TrimRight(refusal.Body, "\r\n"))
	}
	return &ExitError{
		ExitCodeForProblem(refusal.Problem.Code, refusal.Status),
		fmt.Sprintf("%s (%s)", refusal.Problem.Detail, refusal.Problem.Code),
		a.HintForErrorCode(refusal, subject),
	}
}

// ConnectionErrorHint returns the remedy if err shows that the fault lies between the command and
// the cluster, and "" if the cluster itself may be down.
func ConnectionErrorHint(err error) string {
	switch {
	case errors.Is(err, client.ErrWrongCluster):
		return "check --endpoints and ONCED_ENDPOINTS, then --lineage and ONCED_LINEAGE"
	case errors.As(err, &x509.UnknownAuthorityError{}):
		return "give the cluster's CA certificate with --ca-file FILE or ONCED_CA_FILE (onced init sets it in admin/env.sh)"
	case errors.As(err, &x509.CertificateInvalidError{}):
		return "check this machine's clock, and renew the node's certificate if it has expired"
	case errors.As(err, &x509.HostnameError{}):
		return "use a name that the node's certificate has, or renew the certificate with this name"
	case errors.As(err, new(*net.DNSError)):
		return "check the names in --endpoints or ONCED_ENDPOINTS, and DNS"
	}
	return ""
}

func nonNodeResponseHint(e *apicall.NotFromNodeError) string {
	switch status := e.Response.Status; {
	case status/100 == 2:
		return "check --endpoints and ONCED_ENDPOINTS; a proxy in between must pass on the header Onced-Node"
	case status/100 == 3:
		return "redirects are not followed: name the nodes themselves in --endpoints or ONCED_ENDPOINTS"
	case strings.HasPrefix(e.Endpoint, "http://") && bytes.Contains(e.Response.Body, []byte("https://")):
		return "the node uses TLS: replace http:// with https:// in --endpoints or ONCED_ENDPOINTS"
	}
	return "check --endpoints and ONCED_ENDPOINTS"
}

// commandThatShowsEffectOf has, for changes that are no call about a key, the command that shows whether they were made.
var commandThatShowsEffectOf = map[string]string{
	"ns rm": "ns ls", "node drain": "node ls", "encryption activate": "encryption status",
	"upgrade finish": "upgrade status", "upgrade hold": "upgrade status",
}

// retryHint says how to repeat a call without running anything twice. unknown means that the
// call may have been applied.
func (a *App) retryHint(subject ErrorHintSubject, unknown bool) string {
	switch {
	case subject.Verb == "reserve" && unknown:
		return "the call may have been applied: retry with the same --attempt-id " + subject.AttemptID
	case subject.Verb == "reserve":
		return "retry, preferably with the same --attempt-id " + subject.AttemptID
	case subject.Verb == "node remove" || subject.Verb == "node add":
		return "members change only with a majority: see onced status; if a majority is lost for good, see: onced recover --help"
	case unknown && commandThatShowsEffectOf[subject.Verb] != "":
		return "the change may have been applied, or may still be once the cluster recovers: see onced " + commandThatShowsEffectOf[subject.Verb]
	case subject.Verb == "ns forget":
		return "run the same command again: it goes on with the keys that are left"
	case subject.Verb == "ns set":
		return "check the current policy, and set it again if needed: onced ns get " + subject.Namespace
	case subject.Verb == "commit" || subject.Verb == "fail" || subject.Verb == "release" ||
		subject.Verb == "doubt" || subject.Verb == "extend" || subject.Verb == "resolve":
		return "retry the same command: it is idempotent with the same --token"
	}
	if strings.HasPrefix(subject.Verb, "token ") {
		return "check the current API tokens: onced token ls"
	}
	if subject.Verb == "cancel" || subject.Verb == "sweep" || subject.Verb == "settle" ||
		subject.Verb == "redact" || subject.Verb == "ns hold" || subject.Verb == "ns open" {
		return "retry the same command: it is idempotent"
	}
	return ""
}

func (a *App) HintForErrorCode(p *apicall.Refusal, subject ErrorHintSubject) string {
	inspectHint := "inspect the key: " + subject.CommandLineForKey("key get", subject.Key)
	if p.Problem.Code == idem.CodeUncertain && strings.Contains(p.Problem.Detail, "allAttempts") &&
		(subject.Verb == "fail" || subject.Verb == "resolve") {
		hint := "if the receiver confirms this for the effect id, add --all-attempts; " + inspectHint
		if subject.Verb == "fail" {
			hint += "\n  not for a declined card, because no other card could follow: " +
				"use onced doubt, and then onced resolve --verdict not_applied --unbound"
		}
		return hint
	}

	switch p.Problem.Code {
	case idem.CodeUnavailable, idem.CodeOverloaded:
		return a.retryHint(subject, p.Problem.Applied != idem.AppliedNo)
	case idem.CodeKeyMissing, idem.CodeKeyInvalid:
		if strings.Contains(p.Problem.Detail, "creation time is ahead") {
			return "compare the clocks with a trusted source, and see: onced status"
		}
		if subject.Verb == "get" {
			return "a key is 8 to 256 of A-Z a-z 0-9 . _ : -; " +
				"for a key that a client sent to a gateway: onced key get --sent KEY; " +
				"for an order number: onced key ls --search TEXT"
		}
		return "a key is 8 to 256 of A-Z a-z 0-9 . _ : -"
	case idem.CodeKeyConflict:
		return "use another key only for other work, not to pay the same order with another card; " + inspectHint +
			"\n  if it is released, and the receiver confirms that nothing ran, an operator can allow another request: " +
			subject.CommandLineForKey("resolve", subject.Key,
				"--token TOKEN --verdict not_applied --all-attempts --unbound --reason WHY --actor YOU")
	case idem.CodeKeyExpired:
		if p.Problem.Verdict != "" {
			return "its verdict is " + p.Problem.Verdict + "; " + inspectHint
		}
		return inspectHint
	case idem.CodeInFlight:
		switch subject.Verb {
		case "reserve":
			return fmt.Sprintf("to wait for its outcome, retry with --wait 30s --attempt-id %s", subject.AttemptID)
		case "resolve":
			hint := "see when its lease expires: " + subject.CommandLineForKey("key get", subject.Key)
			if !strings.Contains(p.Problem.Detail, "the holder has stopped") {
				hint += "\n  a holder that hangs renews its lease for ever: " +
					"if the key has been held far longer than the work takes, " +
					"stop the holder, and then look for the effect"
			}
			return hint
		}
		return inspectHint
	case idem.CodeUncertain:
		if subject.Verb == "cancel" || subject.Verb == "reserve" {
			return "the work may have run: check, then resolve the key: " +
				subject.CommandLineForKey("resolve", subject.Key,
					"--token TOKEN --verdict committed|failed|not_applied --reason WHY --actor YOU") +
				"\n  " + inspectHint
		}
		return inspectHint
	case idem.CodeHeld:
		return "see since when and why: onced ns get " + subject.Namespace + "; what to do: onced explain held"
	case idem.CodeNamespaceNotHeld:
		return "hold it first: onced ns hold " + subject.Namespace + " --reason WHY"
	case idem.CodeNamespaceRetired:
		return "a deleted namespace's name cannot be reused, and in another namespace its keys run again: " +
			"use the cluster that it has moved to, or restore it (docs/repair/restore.md); choose another name only for new work"
	case idem.CodeNamespaceNotEmpty:
		return "let its records expire (kept keys never do), or delete them and their outcomes with it: " +
			"onced ns rm " + subject.Namespace + " --force"
	case idem.CodeAttemptSpent:
		return "this attempt held the key before and lost it: omit --attempt-id to start a new attempt"
	case idem.CodeOtherCredentials:
		return "send the credentials that the key was first used with, or check what the first request did"
	case idem.CodeCallerChanged:
		return "see the namespace's current caller rule: onced ns get " + subject.Namespace
	case idem.CodeStaleVersion:
		if subject.Verb == "ns set" {
			return "the policy was changed concurrently: review it, then set it again: " +
				"onced ns get " + subject.Namespace
		}
		return inspectHint
	case idem.CodeStaleToken, idem.CodeAlreadySettled, idem.CodeDuplicate, idem.CodeCancelled:
		return inspectHint
	case idem.CodeNotFound:
		if subject.Verb == "get --sent" {
			return "does the namespace have a caller rule (onced ns get " + cmp.Or(subject.Namespace, "NAME") + ")? " +
				"Then name the caller: --caller-id ID; an uncertain key needs none: onced key get --search KEY"
		}
		if subject.Verb == "resolve" || subject.Verb == "get" || subject.Verb == "redact" {
			return "list the keys: " + subject.CommandLineWithNamespace("key ls") +
				"; for a key that a client sent to a gateway: onced key get --sent KEY; " +
				"for a part of a key, a path or a request id: onced key ls --search TEXT"
		}
		return "reserve it first: " + subject.CommandLineForKey("reserve", subject.Key)
	case idem.CodeUnauthorized:
		return "set ONCED_TOKEN or --token-file to an API token of this cluster; " +
			"an admin creates one with: onced token add NAME --role ROLE -n NAMESPACES"
	case idem.CodeForbidden:
		return "use an API token with the required role and namespace; an admin can list them: onced token ls"
	case idem.CodeQuorumAtRisk:
		if strings.HasSuffix(p.Problem.Detail, httpapi.NoMajority) {
			return "bring back the nodes that are unreachable (onced node ls); " +
				"if their data is lost for good, see: onced recover --help"
		}
		return "bring back the nodes that are unreachable or drained (onced node ls), " +
			"or remove one that is permanently lost: onced node remove NODE"
	case idem.CodeNodeNotFound, idem.CodeNodeConflict:
		if subject.Verb == "encryption" {
			return "see which keys the nodes have: onced encryption status"
		}
		return "see: onced node ls"
	case idem.CodeCredentialNotFound:
		return "list them with: onced token ls"
	case idem.CodeCredentialConflict:
		return "see: onced token ls"
	case idem.CodeNamespaceNotFound:
		if subject.Verb == "ns forget" {
			return "check the name: onced ns ls"
		}
		if subject.Namespace == "" {
			return "check the names: onced ns ls; create a namespace with: onced ns set NAME"
		}
		return "check the name: onced ns ls; create the namespace with: onced ns set " + subject.Namespace
	}

	if p.Problem.Code == idem.CodeQuotaExceeded {
		return "the namespace is full: onced sweep, or raise its quota: " +
			"onced ns set " + subject.Namespace + " --max-records N"
	}
	if p.Problem.Code == idem.CodeInvalidRequest || p.Status == http.StatusInternalServerError {
		return ""
	}
	if _, known := FindErrorCode(string(p.Problem.Code)); known {
		return "see: onced explain " + string(p.Problem.Code)
	}
	return ""
}

// HasErrorCode reports whether a node has refused a call with this code.
func HasErrorCode(err error, code idem.Code) bool {
	refusal, ok := errors.AsType[*apicall.Refusal](err)
	return ok && refusal.Problem.Code == code
}

// FindErrorCode finds the explanation of a code. Case does not matter, and the prefix
// "idempotency_" may be missing.
func FindErrorCode(s string) (*errcode.Entry, bool) {
	s = strings.ToLower(strings.ReplaceAll(strings.TrimSpace(s), "-", "_"))
	for _, e := range errcode.All {
		if string(e.Code) == s || strings.TrimPrefix(string(e.Code), "idempotency_") == s {
			return e, true
		}
	}
	return nil, false
}
