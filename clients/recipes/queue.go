package recipes

import (
	"context"
	"unicode/utf8"

	"github.com/onced/onced/client"
)

// Message is one delivery of a message. The queue delivers it again until it is
// acknowledged.
type Message struct {
	ID   string `json:"id"`
	Body string `json:"body"`
}

// Consume handles a message once, however often it is delivered, and reports whether to
// acknowledge it. An uncertain message goes to people, because it must not be handled
// again.
func Consume(ctx context.Context, c *client.Client, m Message, handle func(context.Context, string) error, toPeople func(Message, error)) (ack bool) {
	key, err := client.KeyOf("message", m.ID)
	if err == nil {
		call := client.Call{Key: key, Operation: "handle", Request: m}
		if !utf8.ValidString(m.Body) {
			call.Request = []byte(m.Body)
		}
		_, err = client.Do(ctx, c, call, func(ctx context.Context, _ client.Attempt) (bool, error) { return true, handle(ctx, m.Body) })
	}
	switch after(err) {
	case again:
		return false // it will be delivered again
	case failed, person:
		toPeople(m, err)
	}
	return true
}
