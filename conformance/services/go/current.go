package main

import (
	"os"

	"github.com/onced/onced/gateway"
)

func init() {
	addOmitted = func(rule *gateway.Rule) {
		if os.Getenv("ON_OMITTED") == "replay" {
			rule.OnOmitted = gateway.ReplayOmitted
		}
	}
}
