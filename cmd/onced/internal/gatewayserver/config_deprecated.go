package gatewayserver

import (
	"fmt"

	"github.com/onced/onced/gateway"
)

// modeText is a value of mode. In a file it may also be a JSON pointer, or empty, which is the
// deprecated way to write key-mode. That is still accepted, because a user who deleted such a line
// would change every stored key.
type modeText struct {
	mode    gateway.Mode
	keyMode *string
}

// UnmarshalText reads enforce, observe or a JSON pointer.
func (m *modeText) UnmarshalText(b []byte) error {
	if len(b) == 0 || b[0] == '/' {
		m.keyMode = new(string(b))
		return nil
	}
	return m.mode.UnmarshalText(b)
}

// migrateDeprecatedSettings moves the values of deprecated settings to their current keys, and
// returns a warning for each.
func (f *gatewayFile) migrateDeprecatedSettings() (notes []string, err error) {
	for _, s := range append([]configSection{f.top}, f.routes...) {
		mode, keyMode := valueOfKey[*modeText](s, "mode"), valueOfKey[*string](s, "key-mode")
		if mode == nil || mode.keyMode == nil {
			continue
		}
		pointer := *mode.keyMode
		if keyMode != nil && *keyMode != pointer {
			return nil, fmt.Errorf("mode = %q and key-mode = %q are the same setting: "+
				"keep the one that the keys were made with, as key-mode", pointer, *keyMode)
		}
		s["mode"], s["key-mode"] = nil, &pointer
		notes = append(notes, fmt.Sprintf("mode = %[1]q is now written key-mode = %[1]q; "+
			"rename it, and do not delete it: it is part of each key", pointer))
	}
	return notes, nil
}
