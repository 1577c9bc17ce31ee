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
	addAttempt = func(run *report, r *http.Request) {
		attempt, _ := gateway.AttemptOf(r.Context())
		run.Attempt, run.EffectID = attempt.Number, attempt.EffectID
	}
}
