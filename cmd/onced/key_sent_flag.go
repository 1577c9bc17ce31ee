package main

import (
	"context"
	"slices"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sentkey"
)

// sentKeyFlags name a key as a client sent it to a guard.
type sentKeyFlags struct{ sentkey.Key }

func (s *sentKeyFlags) addFlags(cmd *cobra.Command, usage string) {
	cmd.Flags().StringVar(&s.Sent, "sent", "", usage)
	cmd.Flags().StringVar(&s.Caller, "caller-id", "", "with --sent: the caller's id, as the namespace's caller rule defines it")
	cmd.Flags().StringVar(&s.Mode, "mode", "", "with --sent: live or test, if the route has key-mode")
}

// validate checks the flags. After it, Sent is empty only if they were not given.
func (s *sentKeyFlags) validate(cmd *cobra.Command) error {
	if !cmd.Flags().Changed("sent") {
		switch {
		case s.Caller != "":
			return usageErrorf("--caller-id requires --sent")
		case s.Mode != "":
			return usageErrorf("--mode requires --sent")
		}
		return nil
	}
	if !utf8.ValidString(s.Sent) {
		s.Sent = idem.Latin1(s.Sent)
	}
	// In a header the key may be quoted, and "a,b" must be.
	if read, _, err := idem.SentHeaderKey([]string{s.Sent}); err == nil {
		s.Sent = read
	}
	if err := s.Check(); err != nil {
		return usageErrorf("--sent: %s", err.Detail)
	}
	return nil
}

// addAsAlternativeToKeyArg adds the flags to a command whose argument is a KEY.
func (s *sentKeyFlags) addAsAlternativeToKeyArg(cmd *cobra.Command) {
	s.addFlags(cmd, "the key as a client sent it to a gateway, instead of KEY")
	check := cmd.Args
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch err := s.validate(cmd); {
		case err != nil:
			return err
		case s.Sent == "":
			return check(cmd, args)
		case len(args) > 0:
			return usageErrorf("KEY and --sent cannot be used together")
		}
		return check(cmd, []string{s.Sent})
	}
}

// wrapCommandWithSentFlag lets a command that changes the record of KEY take --sent instead.
func (a *app) wrapCommandWithSentFlag(cmd *cobra.Command, client *apiClient, namespace *string) {
	var sent sentKeyFlags
	sent.addAsAlternativeToKeyArg(cmd)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if sent.Sent == "" {
			return run(cmd, args)
		}
		lookup := newStrongKeyFinder(a, client)
		key, err := lookup.storedKeyForWrite(cmd.Context(), *namespace, sent.Key, cmd.Flags().Changed("token"))
		if err != nil {
			return a.explainCallError(err, errorHintSubject{verb: "get --sent", namespace: *namespace}, client.out)
		}
		return run(cmd, []string{key})
	}
}

// keyFinder finds the key under which a namespace stores a key that a client has sent.
type keyFinder struct {
	*app
	client *apiClient
	reader readerWithConsistencyFlag
}

// newStrongKeyFinder returns a keyFinder that never accepts one node's stale view.
func newStrongKeyFinder(a *app, client *apiClient) *keyFinder {
	return &keyFinder{app: a, client: client, reader: readerWithConsistencyFlag{consistency: "strong"}}
}

// storedKeyForWrite returns the stored key for a command that changes its record. Without --mode,
// it accepts a record of a key-mode route only if a fencing token identifies that record.
func (l *keyFinder) storedKeyForWrite(ctx context.Context, namespace string, k sentkey.Key, hasToken bool) (string, error) {
	ns, err := l.fetchNamespace(ctx, namespace)
	if err != nil {
		return "", err
	}
	if rule := callerRuleOf(ns); !sentkey.SeparatesCallers(rule) {
		k = k.WithoutCaller()
	} else if k.Caller == "" {
		return "", usageErrorf("--caller-id is required: %s identifies callers by %s", namespace, rule)
	}
	subject, err := l.findStoredKeyOfSent(ctx, errorHintSubject{namespace: namespace}, k)
	if err == nil && !hasToken && !slices.Contains(
		slices.Concat(k.StoredVariants(), k.NamesToImport(), k.WithoutCaller().StoredVariants()), subject.key,
	) {
		err = usageErrorf("--mode is required: the key was sent to a route with key-mode; use live or test")
	}
	return subject.key, err
}

// findStoredKeyOfSent returns subject with the stored key that the record of k has, or would get. As in a
// reserve, a released record counts only if there is no other.
func (l *keyFinder) findStoredKeyOfSent(
	ctx context.Context, subject errorHintSubject, k sentkey.Key,
) (errorHintSubject, error) {
	own := k.NamesToSearch()
	names := own
	if k.Caller != "" {
		names = slices.Concat(own, k.WithoutCaller().NamesToSearch())
	}

	var unreleased, released []errorHintSubject
	for _, name := range names {
		r, err := l.reader.get(ctx, l.app, l.client, "/v1/find", newQuery("key", name))
		if err != nil {
			return subject, err
		}
		var list idem.RecordList
		if err := unmarshalResponse(r, &list); err != nil {
			return subject, err
		}

		for _, record := range list.Records {
			if subject.namespace != "" && record.Namespace != subject.namespace {
				continue
			}
			found := subject
			if found.key = name; !slices.Contains(own, name) {
				ns, err := l.fetchNamespace(ctx, record.Namespace)
				if err != nil {
					return subject, err
				}
				if found.namespace = ns.Name; !sharesKeysAcrossCallers(ns) {
					continue
				}
			}

			switch {
			case record.Status == "released":
				released = append(released, found)
			case slices.Contains(k.StoredVariants(), name):
				return found, nil
			default:
				unreleased = append(unreleased, found)
			}
		}
	}

	has := func(mode string) bool {
		k := sentkey.Key{Sent: k.Sent, Caller: k.Caller, Mode: mode}
		return slices.ContainsFunc(unreleased, func(subject errorHintSubject) bool {
			return slices.Contains(append(k.StoredVariants(), k.WithoutCaller().StoredVariants()...), subject.key)
		})
	}
	if has("live") && has("test") {
		return subject, usageErrorf("--mode is required: the key was sent in both live and test mode")
	}

	subject.key = k.Unquoted().Stored()
	return slices.Concat(unreleased, released, []errorHintSubject{subject})[0], nil
}

func (l *keyFinder) fetchNamespace(ctx context.Context, name string) (*idem.Namespace, error) {
	r, err := l.reader.get(ctx, l.app, l.client, namespaceAPIPath(name), nil)
	if err != nil {
		return nil, err
	}
	ns := &idem.Namespace{}
	return ns, unmarshalResponse(r, ns)
}

func callerRuleOf(ns *idem.Namespace) string {
	if ns.Policy.Caller == nil {
		return ""
	}
	return *ns.Policy.Caller
}

// sharesKeysAcrossCallers reports whether guards look for a key without its caller, too.
func sharesKeysAcrossCallers(ns *idem.Namespace) bool {
	return slices.ContainsFunc(append([]string{callerRuleOf(ns)}, ns.FormerCallers...), func(rule string) bool {
		return !sentkey.SeparatesCallers(rule)
	})
}
