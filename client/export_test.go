package client

// Endpoints returns the base URLs that the client knows.
func (c *Client) Endpoints() []string { return c.api.Endpoints() }

// WithBatching turns batches on again after WithTransport.
func WithBatching() Option {
	return func(c *config) error {
		c.Batch = true
		return nil
	}
}

var PlainAnswer, PlainBody, Encoding = plainAnswer, plainBody, encoding
