package main

import (
	"os"

	"github.com/onced/onced/gateway"
)

func init() {
	addSentKey = func(rule *gateway.Rule) {
		if os.Getenv("KEEP_SENT_KEY") == "false" {
			rule.KeepSentKey = new(false)
		}
	}
}
