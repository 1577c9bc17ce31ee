package client

// Endpoints returns the base URLs that the client knows.
func (c *Client) Endpoints() []string { return c.api.Endpoints() }
