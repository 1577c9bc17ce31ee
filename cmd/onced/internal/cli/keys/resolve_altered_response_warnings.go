package keys

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"strings"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
)

// alteredOnReplayWarnings says in which ways callers would get something else than a response from a
// file. An operator must know that beforehand, because a response cannot be replaced. It takes
// the steps of a node: redact, compact, and then compare with the limit.
func alteredOnReplayWarnings(response jsontext.Value, ns *idem.Namespace) (changes []string) {
	if response == nil {
		return nil
	}
	var text string
	if response.Kind() == '"' && json.Unmarshal(response, &text) == nil &&
		strings.IndexAny(strings.TrimSpace(text), "{[") == 0 && jsontext.Value(text).IsValid() {
		changes = append(changes,
			"the response is a string with JSON in it, and is replayed as a string. If that is not meant, export CSV")
	}
	if redacts := ns.Policy.Redact; redacts != nil && *redacts {
		if redacted, pointers, err := idem.Redact(response); err == nil && len(pointers) > 0 {
			response = redacted
			changes = append(changes,
				fmt.Sprintf("the namespace %s redacts what looks like a secret, so callers get %s at %.200q from the HTTP API, "+
					"409 idempotency_duplicate from a gateway or middleware, and NotReplayable from a client library",
					ns.Name, idem.Redacted, pointers))
		}
	}
	if limit := ns.Policy.MaxResponseBytes; limit != nil &&
		int64(len(response)) > *limit && int64(len(compactJSON(response))) > *limit {
		return []string{fmt.Sprintf(
			"the response is larger than the %s bytes that the namespace %s keeps (maxResponseBytes), "+
				"so callers get the verdict without it: from a gateway or middleware, 409 idempotency_duplicate",
			cli.FormatThousands(*limit), ns.Name)}
	}
	return changes
}
