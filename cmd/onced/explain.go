package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
)

// explained is one code as explain -o json prints it.
type explained struct {
	Code       idem.Code `json:"code"`
	Status     int       `json:"status"`
	Meaning    string    `json:"meaning"`
	Next       string    `json:"next"`
	Retryable  bool      `json:"retryable"`
	SafeNewKey bool      `json:"safeNewKey"`
	ExitCode   int       `json:"exitCode"`
}

func (e explanation) complete() explained {
	return explained{e.code, e.status, e.meaning, e.next, e.code.Retryable(), e.code.SafeNewKey(), exitFor(e.code, e.status)}
}

func (a *app) explainCommand() *cobra.Command {
	var out output
	codes := make([]string, len(explanations))
	for i, e := range explanations {
		codes[i] = string(e.code)
	}
	cmd := &cobra.Command{
		Use:   "explain [CODE]",
		Short: "What a problem's code means, and what to do about it",
		Long: `What a problem's code means, what to do about it, whether waiting helps, and
whether another key may be taken without looking. Without a CODE: all of them.
Nothing is asked of a node.`,
		Example: `  onced explain
  onced explain idempotency_uncertain
  onced explain uncertain                  # the short form will do`,
		Args:      cobra.MaximumNArgs(1),
		ValidArgs: codes,
		RunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return a.explainAll(out)
			}
			e, ok := findExplanation(args[0])
			if !ok {
				hint := "list them with: onced explain"
				if near := nearest(args[0], codes); near != "" {
					hint = "did you mean: onced explain " + near
				}
				return &exitError{exitNotFound, "there is no code " + quote(args[0]), hint}
			}
			if out.json {
				return a.printJSON(e.complete())
			}
			return a.explainOne(e.complete())
		},
	}
	out.addFlag(cmd)
	return cmd
}

// findExplanation finds the explanation of a code. Case does not matter, and the prefix
// "idempotency_" may be missing.
func findExplanation(s string) (explanation, bool) {
	s = strings.ToLower(strings.ReplaceAll(strings.TrimSpace(s), "-", "_"))
	for _, e := range explanations {
		if string(e.code) == s || strings.TrimPrefix(string(e.code), "idempotency_") == s {
			return e, true
		}
	}
	return explanation{}, false
}

func (a *app) explainAll(out output) error {
	if out.json {
		all := make([]explained, len(explanations))
		for i, e := range explanations {
			all[i] = e.complete()
		}
		return a.printJSON(struct {
			Codes []explained `json:"codes"`
		}{all})
	}
	lines := []string{"CODE\tHTTP\tEXIT\tRETRY\tMEANING"}
	for _, e := range explanations {
		x := e.complete()
		first, _, _ := strings.Cut(x.Meaning, ". ")
		lines = append(lines, fmt.Sprintf("%s\t%d\t%d\t%s\t%s", x.Code, x.Status, x.ExitCode, yesNo(x.Retryable), strings.TrimSuffix(first, ".")))
	}
	table(a.stdout, lines...)
	_, err := fmt.Fprintln(a.stdout, "\nwhat to do about one: onced explain CODE")
	return err
}

func (a *app) explainOne(e explained) error {
	safe := "no: look first what this one did"
	if e.SafeNewKey {
		safe = "yes: this one started nothing and cannot"
	}
	retry := "no"
	if e.Retryable {
		retry = "yes: the same call, with the same attemptId or token"
	}
	_, err := fmt.Fprintf(a.stdout, "%s\n\n%s\n\n%s\n\n", e.Code, wrap(e.Meaning), wrap(e.Next))
	table(a.stdout,
		"HTTP status\t"+fmt.Sprint(e.Status),
		"exit code\t"+fmt.Sprint(e.ExitCode),
		"waiting helps\t"+retry,
		"safe to take a new key\t"+safe)
	return err
}

func yesNo(yes bool) string {
	if yes {
		return "yes"
	}
	return "no"
}

// wrap breaks a text into lines of at most 80 columns.
func wrap(s string) string {
	var b strings.Builder
	column := 0
	for _, word := range strings.Fields(s) {
		switch {
		case column == 0:
		case column+1+len(word) > 80:
			b.WriteByte('\n')
			column = 0
		default:
			b.WriteByte(' ')
			column++
		}
		b.WriteString(word)
		column += len(word)
	}
	return b.String()
}

// explanation says what a code means and what to do about it. The rest of what explain
// prints is computed.
type explanation struct {
	code    idem.Code
	status  int
	meaning string
	next    string
}

// explanations has an entry for every code of package idem, in the same order.
var explanations = []explanation{
	{
		idem.CodeKeyMissing, 400, "The call names no key: none in the body, none in the Idempotency-Key header, no fingerprint.",
		"Send a key that names the intent, the same one on every retry of it. Nothing was started.",
	},
	{
		idem.CodeKeyInvalid, 400, "The key has a character or a length that keys do not have, the header and the body name different keys, or the header is there twice.",
		"A key is 8 to 256 of A-Z a-z 0-9 . _ : - and is named in one place. Nothing was started.",
	},
	{
		idem.CodeKeyExpired, 410, "The key was settled and its time is over, or it was born before the namespace's horizon. The problem's verdict says how it ended, if that is still known.",
		"Do not run again under a new key unless you know what the first did: the effect may exist. A late retry of an old request is the usual cause.",
	},
	{
		idem.CodeKeyConflict, 422, "The key is in use for another request: other content, or another operation.",
		"A bug at the caller: one key for two intents, or a retry that changed its request. Send the request as it was first sent, or take another key for another intent.",
	},
	{
		idem.CodeInFlight, 409, "Another attempt holds the key, and its lease is live.",
		"Do not run. Ask again with the same attemptId after Retry-After, or with wait (--wait 30s) to get the outcome as soon as it is there.",
	},
	{
		idem.CodeUncertain, 409, "The holder said that it does not know whether its work was done, or its lease is over and no outcome came. It may have run. Waiting does not change that.",
		"Do not run. The holder can still commit with its token. Otherwise look whether the work was done, where it would show, and say so with onced resolve: onced key get KEY prints the commands for that, onced uncertain lists all such keys (docs/OPERATIONS.md, an uncertain key at night).",
	},
	{
		idem.CodeCancelled, 409, "The key was cancelled before it could start, and never will.",
		"Nothing ran under this key. If the intent is wanted after all, take a new key.",
	},
	{
		idem.CodeDuplicate, 409, "The key is settled, and this namespace refuses duplicates instead of replaying (onDuplicate: reject).",
		"The first attempt is done; its status is in the problem's record. Do not run.",
	},
	{
		idem.CodeAttemptSpent, 409, "This attemptId held the key before and lost it: it gave the key back, or another attempt took over. As a rule this is a delayed copy of an old call.",
		"Drop the copy of an old call. For a new attempt take a new attemptId.",
	},
	{
		idem.CodeOtherCredentials, 422, "The key was first used with other credentials, and only they are shown its outcome.",
		"Send the credentials of the first call. If this is another customer's request, take another key. Behind a gateway whose customers choose their own keys, set a caller rule: then each customer has keys of its own (docs/gateways.md).",
	},
	{
		idem.CodeCallerChanged, 409, "The namespace's caller rule has changed since this key was formed. Nothing was started.",
		"Read the namespace again and form the key by its new rule; package client's callers see ErrCallerChanged. A gateway does this by itself. One that is refused at its start has another --caller than the namespace: onced ns get NAME.",
	},
	{
		idem.CodeHeld, 409, "The namespace is held: its cluster was restored from a backup, or the outcomes of another system are being taken over. This key may have run before that, and this cluster cannot tell.",
		"Do not run. Look what the work did, where it would show. An admin tells the outcomes (onced settle --from FILE), and lets all keys in again after that (onced ns open NAME). New work can go on at once with keys that carry their birth, UUIDv7, once they are younger than the hold by the namespace's birthLead.",
	},
	{
		idem.CodeNotFound, 404, "The namespace has no record of this key.",
		"Check the key and the namespace. A record is removed when its ttl and retention are over; to reserve it is to make it.",
	},
	{
		idem.CodeStaleToken, 409, "The token is not that of the key's latest claim, or the key is held no longer. The record is unchanged.",
		"Whoever sent it is not the holder any more: another attempt is, or the key was given back or cancelled. Do not settle for others; look at it: onced key get KEY.",
	},
	{
		idem.CodeTokenMissing, 400, "The call settles a key and carries no token.",
		"Send the token from the answer to reserve, as a decimal string.",
	},
	{
		idem.CodeAlreadySettled, 409, "The key has an outcome, and the call wanted another one. Nothing was overwritten; the outcome is in the problem's record.",
		"Take the recorded outcome. If both are true the effect happened twice or is reported wrongly: look into it.",
	},
	{
		idem.CodeStaleVersion, 412, "The record or namespace is not at the version that expectedVersion or If-Match names: it was changed meanwhile. Nothing was changed.",
		"Read it again, and decide again.",
	},
	{
		idem.CodeUnavailable, 503, "No decision within the deadline: no leader, no quorum, or this node cannot serve. applied tells whether it may have been decided all the same.",
		"Repeat the same call, with the same attemptId or token, to any node, after Retry-After: that is safe even when applied is unknown. Until it is answered, do not run. Look at the cluster: onced node ls, onced check ready.",
	},
	{
		idem.CodeInvalidRequest, 400, "The call is malformed; detail names the field.",
		"Mend the call. Nothing was started.",
	},
	{
		idem.CodeRequestTooLarge, 413, "The body is over 1 MiB.",
		"Send a digest of a large request (requestHash) instead of the request. A response over 256 KiB is not kept anyway.",
	},
	{
		idem.CodeUnsupportedMediaType, 415, "The body is not declared as JSON, or is compressed.",
		"Send Content-Type: application/json, in UTF-8, uncompressed.",
	},
	{
		idem.CodeUnauthorized, 401, "The call carries no credentials, or some that this cluster does not know.",
		"Send a token of this cluster in the Authorization header; onced sends that of ONCED_TOKEN or --token-file. An admin makes one: onced token add NAME --role ROLE -n NAMESPACES.",
	},
	{
		idem.CodeForbidden, 403, "The credentials do not allow this operation, or not in this namespace.",
		"Use credentials with the role and the namespace: onced token --help has the roles. The answer is the same whether or not the key or the namespace is there.",
	},
	{
		idem.CodeNamespaceNotFound, 404, "There is no such namespace. They are made first, so that a typo does not open a second domain of keys.",
		"Check the name (onced ns ls), or make it: onced ns set NAME.",
	},
	{
		idem.CodeNamespaceRetired, 410, "The namespace was deleted. Its name is never given out again.",
		"Use another name.",
	},
	{
		idem.CodeNamespaceNotEmpty, 409, "The namespace holds records, so it was not deleted.",
		"Let them expire, or drop them with their outcomes: onced ns rm NAME --force.",
	},
	{
		idem.CodeNamespaceNotHeld, 409, "Outcomes are recorded without a claim only in a namespace that is held. In any other one somebody may claim the key at the same time.",
		"Hold it first: onced ns hold NAME --reason WHY. When all outcomes are in: onced ns open NAME --reason WHY.",
	},
	{
		idem.CodeCredentialNotFound, 404, "There is no credential of this name, or none that you may manage.",
		"See which there are: onced token ls.",
	},
	{
		idem.CodeCredentialConflict, 409, "The credentials cannot be changed like this: the name is taken, two tokens of it are in use already, or nobody would be left who may manage the cluster. detail says which.",
		"See which there are: onced token ls. A new token for a name that is there: onced token rotate NAME.",
	},
	{
		idem.CodeNodeNotFound, 404, "The cluster has no node of this id.",
		"See which there are: onced node ls.",
	},
	{
		idem.CodeNodeConflict, 409, "The nodes cannot be changed like this: the id or the address is taken, or the node is just being removed. detail says which.",
		"See which there are: onced node ls. An id is free again once its node is out: onced node remove ID.",
	},
	{
		idem.CodeQuorumAtRisk, 412, "Without this node the others would have no majority, and every write would wait. Nothing was changed.",
		"Bring the nodes back that do not answer, or remove them first; detail names them: onced node ls.",
	},
	{
		idem.CodeQuotaExceeded, 429, "The namespace is at its maxRecords or maxBytes: no new claims. Replays, resumes and settlements still work.",
		"Wait until records are swept, or raise the quota: onced ns set NAME --max-records N. A shorter retention makes room sooner.",
	},
	{
		idem.CodeOverloaded, 503, "More calls wait than the leader takes. Nothing was proposed.",
		"Repeat the same call after Retry-After. If it lasts: fewer callers at a time, batches, or a faster disk.",
	},
	{
		idem.CodeTooManyRequests, 429, "The node does one thing of this kind at a time, and is at it. Only backups are like that.",
		"Ask another node with --endpoints, or ask again when the other backup is done. None takes more than 30 minutes.",
	},
	{
		idem.CodeUpgradeNeeded, 409, "The call uses what came with a later version, and not every node runs that version, or the upgrade is not finished. Nothing was proposed.",
		"The detail names the nodes to upgrade. When all run the new version: onced upgrade finish.",
	},
	{
		idem.CodeWrongCluster, 421, "The node belongs to another cluster than the one in the request's Onced-Lineage header. Nothing was started.",
		"Check the endpoints. If the cluster lost its data, restore it from a backup. If you moved to a newly founded cluster on purpose, import the keys, then restart the callers and update ONCED_LINEAGE.",
	},
	{
		idem.CodeRouteNotFound, 404, "This API has no such path; a trailing slash makes another path.",
		"GET /openapi.json lists the paths. A client newer than the server asks for paths it has not yet.",
	},
	{
		idem.CodeMethodNotAllowed, 405, "The path does not take this method; the Allow header lists those it takes.",
		"GET /openapi.json lists the methods.",
	},
	{
		idem.CodeInternal, 500, "A fault of the server. Whether the call was decided is not known.",
		"Repeat the same call, with the same attemptId or token. Report it with the correlation id, which is in the node's log.",
	},
}
