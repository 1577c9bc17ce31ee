package idem

import (
	"encoding/json/v2"
	"strings"
)

// KeyIDs is a list of the ids of encryption keys, with spaces between them. Unlike a slice, it
// lets programs compare a NodeStatus with ==. In JSON it is an array.
type KeyIDs string

// List returns the ids.
func (k KeyIDs) List() []string { return strings.Fields(string(k)) }

// With returns the list with another id at its end.
func (k KeyIDs) With(id string) KeyIDs { return KeyIDs(strings.Join(append(k.List(), id), " ")) }

// MarshalJSON writes the ids as an array.
func (k KeyIDs) MarshalJSON() ([]byte, error) { return json.Marshal(k.List()) }

// UnmarshalJSON reads an array of ids.
func (k *KeyIDs) UnmarshalJSON(data []byte) error {
	var ids []string
	err := json.Unmarshal(data, &ids)
	*k = KeyIDs(strings.Join(ids, " "))
	return err
}

// Encryption says which keys the stored responses need. It names keys by their ids.
type Encryption struct {
	CurrentKey string          `json:"currentKey,omitempty"` // "": encryption is off
	Keys       []EncryptionKey `json:"keys"`
}

// EncryptionKey is a key that is current, that a response needs, or that a node has.
type EncryptionKey struct {
	ID          string   `json:"id"`
	NeededUntil string   `json:"neededUntil,omitempty"` // when its last response expires; "": it has none
	MissingOn   []string `json:"missingOn,omitempty"`   // nodes that respond, and do not have it in their key file
}
