package recipes

import (
	"context"
	"log/slog"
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
	// Name is a string, and is required: its type tells a missing name from an empty one.
	// It is part of the key, so that each subscriber of a topic handles the message. Never
	// change the name of a consumer that has run: its keys would change, and messages that
	// are delivered again would be handled twice. "" has the keys of one that has run without a name.
	Name any
	// RedriveFor has an uncertain message delivered and handled again for so long. Set it
	// only if every effect of Handle carries the attempt's EffectID (docs/keys/redrive.md).
	RedriveFor time.Duration
	Handle     func(ctx context.Context, body string, a client.Attempt) error
	// ToPeople gets the messages that have failed, have no id, or stay uncertain.
	ToPeople func(Message, error)
}

// Consume reports whether to acknowledge the message.
func (c Consumer) Consume(ctx context.Context, m Message) (ack bool) {
	name, named := c.Name.(string)
	if !named || Named(name).check() != nil {
		slog.Error(`a consumer needs a Name, a string of letters, digits and . _ - that no other consumer has. `+
			`If it has already run without one, set Name: "", because any other name moves its keys`, "name", c.Name)
		return false
	}
	key, err := Named(name).key("message", "consumer", m.ID)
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
