package main

import (
	"net/http"
	"os"
	"time"

	"github.com/onced/onced/gateway"
)

func init() {
	setAction = gateway.SetAction
	addRedrive = func(rule *gateway.Rule) {
		rule.RedriveFor, _ = time.ParseDuration(os.Getenv("REDRIVE_FOR")) // 0 if it is empty
	}
	webhookRules = func() []gateway.Rule {
		secret := os.Getenv("WEBHOOK_SECRET")
		if secret == "" {
			return nil
		}
		return []gateway.Rule{{
			Path:    "/bare/hook",
			Webhook: &gateway.Webhook{Preset: "github-webhook", Secrets: []string{secret}},
		}}
	}
	addAttempt = func(run *runReport, r *http.Request) {
		attempt, _ := gateway.AttemptOf(r.Context())
		run.Attempt, run.EffectID = attempt.Number, attempt.EffectID
	}
}
