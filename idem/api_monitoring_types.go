package idem

// The types of the calls for people who monitor a cluster (docs/reference/api.md, Watch).

// Identity is what the caller's credentials allow.
type Identity struct {
	Credentials bool     `json:"credentials"` // whether the cluster requires credentials
	Name        string   `json:"name"`
	Role        string   `json:"role"`
	Namespaces  []string `json:"namespaces"`
}

// UncertainList is a page of uncertain records, oldest first.
type UncertainList struct {
	Total      int64                `json:"total"`              // in the namespaces, regardless of other filters
	Oldest     string               `json:"oldest,omitempty"`   // since when the oldest one is uncertain
	Namespaces []UncertainNamespace `json:"namespaces"`         // those with uncertain records, the largest number first
	Groups     []UncertainGroup     `json:"groups"`             // only on the first page, the largest first
	Patterns   []UncertainPattern   `json:"patterns,omitempty"` // Groups with the ids in their paths folded
	Grouped    int64                `json:"grouped"`            // number of records in the groups
	Records    []Record             `json:"records"`
	NextCursor string               `json:"nextCursor,omitempty"`
	Redrivable int64                `json:"redrivable,omitzero"` // of Grouped, those that a retry may still settle
}

// UncertainNamespace counts the uncertain records of a namespace.
type UncertainNamespace struct {
	Name   string `json:"name"`
	Count  int64  `json:"count"`
	Oldest string `json:"oldest"`
}

// UncertainGroup counts uncertain records that probably have the same cause.
type UncertainGroup struct {
	Namespace  string `json:"namespace"`
	Operation  string `json:"operation"`
	Holder     string `json:"holder,omitempty"` // only for callers that may resolve them
	Count      int64  `json:"count"`
	Oldest     string `json:"oldest"`
	Redrivable int64  `json:"redrivable,omitzero"` // of Count, those that a retry may still settle
}

// UncertainPattern counts the uncertain records of one holder whose operations differ only in
// the ids in their paths.
type UncertainPattern struct {
	Namespace  string `json:"namespace"`
	Pattern    string `json:"pattern"`          // such as POST /orders/*/pay
	Holder     string `json:"holder,omitempty"` // only for callers that may resolve them
	Count      int64  `json:"count"`
	Oldest     string `json:"oldest"`
	Newest     string `json:"newest"`              // a record that became uncertain later was not counted
	Redrivable int64  `json:"redrivable,omitzero"` // of Count, those that a retry may still settle
}

// Event is something that has happened, once or Count times.
type Event struct {
	ID        string `json:"id"`
	Time      string `json:"time"`
	Kind      string `json:"kind"`
	Namespace string `json:"namespace,omitempty"`
	Key       string `json:"key,omitempty"`
	Operation string `json:"operation,omitempty"`
	Holder    string `json:"holder,omitempty"`
	Count     int64  `json:"count"`
	Detail    string `json:"detail,omitempty"`
}

// Activity is a summary of the last ten minutes.
type Activity struct {
	Until       string                       `json:"until"`
	Since       string                       `json:"since,omitempty"` // this node has no counts from before that time
	StepSeconds int                          `json:"stepSeconds"`
	Namespaces  map[string]NamespaceActivity `json:"namespaces"`
	Events      []Event                      `json:"events"` // notable ones, newest first
}

// NamespaceActivity has one number for each step, oldest first.
type NamespaceActivity struct {
	Granted    []int64 `json:"granted"`
	Duplicates []int64 `json:"duplicates"`
	Conflicts  []int64 `json:"conflicts"`
	Settled    []int64 `json:"settled"`
	Uncertain  []int64 `json:"uncertain"`
}

// Story is the known history of a key, in order.
type Story struct {
	Events []StoryEvent `json:"events"`
}

// StoryEvent is one entry in the history of a key.
type StoryEvent struct {
	Time    string `json:"time"`
	Kind    string `json:"kind"`
	Actor   string `json:"actor,omitempty"`
	Attempt uint32 `json:"attempt,omitzero"`
	Count   uint64 `json:"count,omitzero"`
	Detail  string `json:"detail,omitempty"`
}
