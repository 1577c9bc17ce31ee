package cli

import (
	"context"
	"slices"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sentkey"
)

// SentKeyFlags name a key as a client sent it to a guard.
type SentKeyFlags struct{ sentkey.Key }

func (s *SentKeyFlags) AddFlags(cmd *cobra.Command, usage string) {
	cmd.Flags().StringVar(&s.Sent, "sent", "", usage)
	cmd.Flags().StringVar(&s.Caller, "caller-id", "", "with --sent: the caller's id, as the namespace's caller rule defines it")
	cmd.Flags().StringVar(&s.Mode, "mode", "", "with --sent: live or test, if the route has key-mode")
}

// Validate checks the flags. After it, Sent is empty only if they were not given.
func (s *SentKeyFlags) Validate(cmd *cobra.Command) error {
	if !cmd.Flags().Changed("sent") {
		switch {
		case s.Caller != "":
			return UsageErrorf("--caller-id requires --sent")
		case s.Mode != "":
			return UsageErrorf("--mode requires --sent")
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
		return UsageErrorf("--sent: %s", err.Detail)
	}
	return nil
}

// AddAsAlternativeToKeyArg adds the flags to a command whose argument is a KEY.
func (s *SentKeyFlags) AddAsAlternativeToKeyArg(cmd *cobra.Command) {
	s.AddFlags(cmd, "the key as a client sent it to a gateway, instead of KEY")
	check := cmd.Args
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch err := s.Validate(cmd); {
		case err != nil:
			return err
		case s.Sent == "":
			return check(cmd, args)
		case len(args) > 0:
			return UsageErrorf("KEY and --sent cannot be used together")
		}
		return check(cmd, []string{s.Sent})
	}
}

// WrapCommandWithSentFlag lets a command that changes the record of KEY take --sent instead.
func (a *App) WrapCommandWithSentFlag(cmd *cobra.Command, client *APIClient, namespace *string) {
	var sent SentKeyFlags
	sent.AddAsAlternativeToKeyArg(cmd)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if sent.Sent == "" {
			return run(cmd, args)
		}
		lookup := NewStrongKeyFinder(a, client)
		key, err := lookup.StoredKeyForWrite(cmd.Context(), *namespace, sent.Key, cmd.Flags().Changed("token"))
		if err != nil {
			return a.ExplainCallError(err, ErrorHintSubject{Verb: "get --sent", Namespace: *namespace}, client.Out)
		}
		return run(cmd, []string{key})
	}
}

// KeyFinder finds the key under which a namespace stores a key that a client has sent.
type KeyFinder struct {
	*App
	Client *APIClient
	Reader ReaderWithConsistencyFlag
}

// NewStrongKeyFinder returns a KeyFinder that never accepts one node's stale view.
func NewStrongKeyFinder(a *App, client *APIClient) *KeyFinder {
	return &KeyFinder{App: a, Client: client, Reader: ReaderWithConsistencyFlag{Consistency: "strong"}}
}

// StoredKeyForWrite returns the stored key for a command that changes its record. Without --mode,
// it accepts a record of a key-mode route only if a fencing token identifies that record.
func (l *KeyFinder) StoredKeyForWrite(ctx context.Context, namespace string, k sentkey.Key, hasToken bool) (string, error) {
	ns, err := l.FetchNamespace(ctx, namespace)
	if err != nil {
		return "", err
	}
	if rule := CallerRuleOf(ns); !sentkey.SeparatesCallers(rule) {
		k = k.WithoutCaller()
	} else if k.Caller == "" {
		return "", UsageErrorf("--caller-id is required: %s identifies callers by %s", namespace, rule)
	}
	subject, err := l.FindStoredKeyOfSent(ctx, ErrorHintSubject{Namespace: namespace}, k)
	if err == nil && !hasToken && !slices.Contains(
		slices.Concat(k.StoredVariants(), k.NamesToImport(), k.WithoutCaller().StoredVariants()), subject.Key,
	) {
		err = UsageErrorf("--mode is required: the key was sent to a route with key-mode; use live or test")
	}
	return subject.Key, err
}

// FindStoredKeyOfSent returns subject with the stored key that the record of k has, or would get. As in a
// reserve, a released record counts only if there is no other.
func (l *KeyFinder) FindStoredKeyOfSent(
	ctx context.Context, subject ErrorHintSubject, k sentkey.Key,
) (ErrorHintSubject, error) {
	own := k.NamesToSearch()
	names := own
	if k.Caller != "" {
		names = slices.Concat(own, k.WithoutCaller().NamesToSearch())
	}

	var unreleased, released []ErrorHintSubject
	for _, name := range names {
		r, err := l.Reader.Get(ctx, l.App, l.Client, "/v1/find", NewQuery("key", name))
		if err != nil {
			return subject, err
		}
		var list idem.RecordList
		if err := UnmarshalResponse(r, &list); err != nil {
			return subject, err
		}

		for _, record := range list.Records {
			if subject.Namespace != "" && record.Namespace != subject.Namespace {
				continue
			}
			found := subject
			if found.Key = name; !slices.Contains(own, name) {
				ns, err := l.FetchNamespace(ctx, record.Namespace)
				if err != nil {
					return subject, err
				}
				if found.Namespace = ns.Name; !sharesKeysAcrossCallers(ns) {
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
		return slices.ContainsFunc(unreleased, func(subject ErrorHintSubject) bool {
			return slices.Contains(append(k.StoredVariants(), k.WithoutCaller().StoredVariants()...), subject.Key)
		})
	}
	if has("live") && has("test") {
		return subject, UsageErrorf("--mode is required: the key was sent in both live and test mode")
	}

	subject.Key = k.Unquoted().Stored()
	return slices.Concat(unreleased, released, []ErrorHintSubject{subject})[0], nil
}

func (l *KeyFinder) FetchNamespace(ctx context.Context, name string) (*idem.Namespace, error) {
	r, err := l.Reader.Get(ctx, l.App, l.Client, NamespaceAPIPath(name), nil)
	if err != nil {
		return nil, err
	}
	ns := &idem.Namespace{}
	return ns, UnmarshalResponse(r, ns)
}

func CallerRuleOf(ns *idem.Namespace) string {
	if ns.Policy.Caller == nil {
		return ""
	}
	return *ns.Policy.Caller
}

// sharesKeysAcrossCallers reports whether guards look for a key without its caller, too.
func sharesKeysAcrossCallers(ns *idem.Namespace) bool {
	return slices.ContainsFunc(append([]string{CallerRuleOf(ns)}, ns.FormerCallers...), func(rule string) bool {
		return !sentkey.SeparatesCallers(rule)
	})
}
