package main

import (
	"context"
	"slices"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sentkey"
)

// sentFlags name a key as a client sent it to a guard.
type sentFlags struct{ sentkey.Key }

func (s *sentFlags) addFlags(cmd *cobra.Command, usage string) {
	cmd.Flags().StringVar(&s.Sent, "sent", "", usage)
	cmd.Flags().StringVar(&s.Caller, "caller-id", "", "with --sent: the caller's id, as the namespace's caller rule defines it")
	cmd.Flags().StringVar(&s.Mode, "mode", "", "with --sent: live or test, if the route has key-mode")
}

// read checks the flags. After it, Sent is empty only if they were not given.
func (s *sentFlags) read(cmd *cobra.Command) error {
	if !cmd.Flags().Changed("sent") {
		switch {
		case s.Caller != "":
			return usagef("--caller-id requires --sent")
		case s.Mode != "":
			return usagef("--mode requires --sent")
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
		return usagef("--sent: %s", err.Detail)
	}
	return nil
}

// insteadOfKey adds the flags to a command whose argument is a KEY.
func (s *sentFlags) insteadOfKey(cmd *cobra.Command) {
	s.addFlags(cmd, "the key as a client sent it to a gateway, instead of KEY")
	check := cmd.Args
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch err := s.read(cmd); {
		case err != nil:
			return err
		case s.Sent == "":
			return check(cmd, args)
		case len(args) > 0:
			return usagef("KEY and --sent cannot be used together")
		}
		return check(cmd, []string{s.Sent})
	}
}

// acceptSent lets a command that changes the record of KEY take --sent instead.
func (a *app) acceptSent(cmd *cobra.Command, client *apiClient, namespace *string) {
	var sent sentFlags
	sent.insteadOfKey(cmd)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if sent.Sent == "" {
			return run(cmd, args)
		}
		look := keyLook{app: a, client: client, reading: reading{consistency: "strong"}}
		key, err := look.toChange(cmd.Context(), *namespace, sent.Key, cmd.Flags().Changed("token"))
		if err != nil {
			return a.callError(err, called{verb: "get --sent", namespace: *namespace}, client.out)
		}
		return run(cmd, []string{key})
	}
}

// toChange returns the stored key for a command that changes it. A mode that was not given
// is assumed only if a token makes sure of the record.
func (l *keyLook) toChange(ctx context.Context, namespace string, k sentkey.Key, hasToken bool) (string, error) {
	ns, err := l.namespace(ctx, namespace)
	if err != nil {
		return "", err
	}
	if rule := ruleOf(ns); !sentkey.Separates(rule) {
		k = k.Shared()
	} else if k.Caller == "" {
		return "", usagef("--caller-id is required: %s identifies callers by %s", namespace, rule)
	}
	c, err := l.locate(ctx, called{namespace: namespace}, k)
	if err == nil && !hasToken && !slices.Contains(slices.Concat(k.Readings(), k.Imported(), k.Shared().Readings()), c.key) {
		err = usagef("--mode is required: the key was sent to a route with key-mode; use live or test")
	}
	return c.key, err
}

// locate returns c with the name that the record of k has, or would get. As in a reserve,
// a released record counts only if there is no other.
func (l *keyLook) locate(ctx context.Context, c called, k sentkey.Key) (called, error) {
	own := k.Sought()
	names := own
	if k.Caller != "" {
		names = slices.Concat(own, k.Shared().Sought())
	}
	var standing, released []called
	for _, name := range names {
		r, err := l.reading.get(ctx, l.app, l.client, "/v1/find", queryOf("key", name))
		if err != nil {
			return c, err
		}
		var list idem.RecordList
		if err := unmarshalReply(r, &list); err != nil {
			return c, err
		}
		for _, record := range list.Records {
			if c.namespace != "" && record.Namespace != c.namespace {
				continue
			}
			found := c
			if found.key = name; !slices.Contains(own, name) {
				ns, err := l.namespace(ctx, record.Namespace)
				if err != nil {
					return c, err
				}
				if found.namespace = ns.Name; !hasSharedKeys(ns) {
					continue
				}
			}
			switch {
			case record.Status == "released":
				released = append(released, found)
			case slices.Contains(k.Readings(), name):
				return found, nil
			default:
				standing = append(standing, found)
			}
		}
	}
	has := func(mode string) bool {
		k := sentkey.Key{Sent: k.Sent, Caller: k.Caller, Mode: mode}
		return slices.ContainsFunc(standing, func(c called) bool { return slices.Contains(append(k.Readings(), k.Shared().Readings()...), c.key) })
	}
	if has("live") && has("test") {
		return c, usagef("--mode is required: the key was sent in both live and test mode")
	}
	c.key = k.Unquoted().Stored()
	return slices.Concat(standing, released, []called{c})[0], nil
}

func (l *keyLook) namespace(ctx context.Context, name string) (*idem.Namespace, error) {
	r, err := l.reading.get(ctx, l.app, l.client, namespacePath(name), nil)
	if err != nil {
		return nil, err
	}
	ns := &idem.Namespace{}
	return ns, unmarshalReply(r, ns)
}

func ruleOf(ns *idem.Namespace) string {
	if ns.Policy.Caller == nil {
		return ""
	}
	return *ns.Policy.Caller
}

// hasSharedKeys reports whether guards look for a key without its caller, too.
func hasSharedKeys(ns *idem.Namespace) bool {
	return slices.ContainsFunc(append([]string{ruleOf(ns)}, ns.FormerCallers...), func(rule string) bool { return !sentkey.Separates(rule) })
}
