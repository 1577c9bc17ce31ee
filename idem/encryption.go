package idem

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
