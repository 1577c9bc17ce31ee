package gatewayserver

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/textfile"
	"github.com/onced/onced/internal/webhook"
)

// secretsReader returns the signing secrets in a file.
type secretsReader func(file string) ([]string, error)

// applyWebhookPresets gives the rules of the file their senders and secrets.
func (f *gatewayFile) applyWebhookPresets(rules []gateway.Rule, readSecrets secretsReader) error {
	used := false
	for i := range rules {
		route := configSection{}
		if len(f.routes) > 0 {
			route = f.routes[i]
		}
		if err := f.applyWebhookPreset(route, &rules[i], readSecrets); err != nil {
			return &gateway.RuleError{Index: i, Err: err}
		}
		used = used || rules[i].Webhook != nil && rules[i].Webhook.Secrets != nil
	}
	if f.top["secret-file"] != nil && !used {
		return errNoSender
	}
	return nil
}

var errNoSender = errors.New(
	"secret-file: no signature is checked without a preset that knows the sender: use one of " + webhook.Presets())

func (f *gatewayFile) applyWebhookPreset(route configSection, rule *gateway.Rule, readSecrets secretsReader) error {
	sender := webhook.Find(f.presetForRoute(route))
	file := cmp.Or(valueOfKey[*string](route, "secret-file"), valueOfKey[*string](f.top, "secret-file"))
	switch {
	case rule.ActionHeader && f.presetForRoute(route) != "": // the rule cannot tell that trading-webhook has made it
		return errors.New("action-header: a preset settles keys in its own way, so remove preset. " +
			`To clear a preset that the route inherits from above the routes, a flag or a variable, write in the route: preset = ""`)
	case rule.RespondEarly && f.presetForRoute(route) != "":
		return errors.New("respond-early: a route with a preset responds only after it has recorded the outcome, so remove respond-early")
	case (sender == nil || sender.Unverified) && route["secret-file"] != nil:
		return errNoSender
	case sender == nil:
		return nil
	case sender.Unverified:
		rule.Webhook = &gateway.Webhook{Preset: sender.Preset}
		return nil
	case file == nil:
		return fmt.Errorf("secret-file is missing: %s needs a file with the endpoint's signing secret", sender.Preset)
	}

	// A key above the routes may be meant for other routes, or be what this one has used so
	// far. A wrong guess would lose events, or run them twice.
	if route["preset"] != nil && route["key"] == nil {
		for _, k := range rule.Keys {
			if !slices.Contains(sender.IDs, k.String()) && !strings.Contains(strings.ToLower(k.Name), "idempotency") {
				return fmt.Errorf("key: %s is set for all routes, and %s has its own: "+
					"give this route key = [%q], or the key that it has used so far", k, sender.Preset, sender.IDs[0])
			}
		}
		rule.Keys = nil
	}

	secrets, err := readSecrets(*file)
	if err != nil {
		return fmt.Errorf("secret-file %s: %w", *file, err)
	}
	rule.Webhook = &gateway.Webhook{Preset: sender.Preset, Secrets: secrets}
	return nil
}

// readWebhookSecrets reads one secret from each line. It skips comments, because as secrets they
// could be guessed.
func readWebhookSecrets(name string) (secrets []string, err error) {
	text, err := textfile.Read(name)
	if err != nil {
		return nil, cmp.Or(errors.Unwrap(err), err)
	}
	if !utf8.Valid(text) || slices.Contains(text, 0) {
		return nil, errors.New("save it as UTF-8 text")
	}
	isSeparator := func(r rune) bool { return strings.ContainsRune("\r\n\ufeff\x1a", r) }
	for line := range strings.FieldsFuncSeq(string(text), isSeparator) {
		if words := strings.Fields(line); len(words) > 0 && strings.Trim(words[0], "#") != "" {
			secrets = append(secrets, strings.TrimSpace(line))
		}
	}
	if secrets == nil {
		return nil, errors.New("it has no secret: write one per line")
	}
	return secrets, nil
}
