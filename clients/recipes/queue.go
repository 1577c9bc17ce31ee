package recipes

import (
	"context"
	"log/slog"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/onced/onced/client"
)

// Message is one delivery of a message. The queue delivers it again until it is
// acknowledged.
type Message struct {
	ID   string `json:"id"`
	Body string `json:"body"`
}

// Consumer handles each message once, however often it is delivered.
type Consumer struct {
	Client *client.Client
	// Name is part of the key, so that each subscriber of a topic handles the message.
	// Never add or change the name of a consumer that has run: its keys would change, and
	// messages that are delivered again would be handled twice.
	Name string
	// RedriveFor has an uncertain message delivered and handled again for so long. Set it
	// only if every effect of Handle carries the attempt's EffectID (docs/keys/redrive.md).
	RedriveFor time.Duration
	Handle     func(ctx context.Context, body string, a client.Attempt) error
	// ToPeople gets the messages that have failed, have no id, or stay uncertain.
	ToPeople func(Message, error)
}

var warnOfNoName sync.Once

// Consume reports whether to acknowledge the message.
func (c Consumer) Consume(ctx context.Context, m Message) (ack bool) {
	key, err := client.KeyOf("consumer", c.Name, m.ID)
	if !validName.MatchString(c.Name) {
		slog.Error("a consumer's name may have only letters, digits and . _ -", "name", c.Name)
		return false
	}
	if c.Name == "" {
		warnOfNoName.Do(func() {
			slog.Warn("this consumer has no name: it skips messages that another without a name has handled")
		})
		key, err = client.KeyOf("message", m.ID)
	}
	if err == nil {
		call := client.Call{Key: key, Operation: "handle", Request: m, RedriveFor: c.RedriveFor}
		if !utf8.ValidString(m.Body) {
			call.Request = []byte(m.Body)
		}
		_, err = client.Do(ctx, c.Client, call, func(ctx context.Context, a client.Attempt) (bool, error) { return true, c.Handle(ctx, m.Body, a) })
	}
	switch after(err) {
	case again:
		return false // it will be delivered again
	case failed, person:
		c.ToPeople(m, err)
	}
	return true
}

// Consume is a Consumer without a name. New programs should give theirs one.
func Consume(ctx context.Context, c *client.Client, m Message, handle func(context.Context, string) error, toPeople func(Message, error)) (ack bool) {
	withAttempt := func(ctx context.Context, body string, _ client.Attempt) error { return handle(ctx, body) }
	return Consumer{Client: c, Handle: withAttempt, ToPeople: toPeople}.Consume(ctx, m)
}
