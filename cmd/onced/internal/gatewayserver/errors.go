package gatewayserver

import "fmt"

// ConfigError says why a configuration is refused.
type ConfigError struct {
	Message string
	Hint    string // what to do about it, or ""
}

func (e *ConfigError) Error() string { return e.Message }

func refusef(format string, args ...any) error {
	return &ConfigError{Message: fmt.Sprintf(format, args...)}
}

// ListenError says that the address of a flag cannot be served on.
type ListenError struct {
	Flag, Address string
	Err           error
}

func (e *ListenError) Error() string { return fmt.Sprintf("%s %s: %v", e.Flag, e.Address, e.Err) }
func (e *ListenError) Unwrap() error { return e.Err }
