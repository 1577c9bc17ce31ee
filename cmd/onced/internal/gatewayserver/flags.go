package gatewayserver

// flagHelpSection is a section of the help.
type flagHelpSection int

// The sections, in the order of the help.
const (
	noFlag flagHelpSection = iota
	basicFlags
	keyFlags
	responseFlags
	callerFlags
	webhookFlags
	upstreamFlags
	uncertainFlags
	clusterFlags
	processFlags
)

// groupTitles end in "Flags", as cobra's own do: tools/reference and test/compat find the flags by that.
var groupTitles = [...]string{
	basicFlags:     "Flags",
	keyFlags:       "Request Flags",
	responseFlags:  "Response Flags",
	callerFlags:    "Caller Flags",
	webhookFlags:   "Webhook Flags",
	upstreamFlags:  "Upstream Flags",
	uncertainFlags: "Redrive and Probe Flags",
	clusterFlags:   "Cluster Flags",
	processFlags:   "Log and Shutdown Flags",
}

// Flag is an option on the command line. Source.Values has its value under Name.
type Flag struct {
	Name, Default, Usage string
	IsSwitch             bool // it needs no value
}

// FlagGroup is a section of the help.
type FlagGroup struct {
	Title string
	Flags []Flag
}

// FlagGroups returns the flags of the gateway, in the order of the help. The first group has those
// that a first gateway needs.
func FlagGroups() []FlagGroup {
	groups := make([]FlagGroup, len(groupTitles))
	for _, o := range options {
		group := &groups[o.group]
		group.Title = groupTitles[o.group]
		group.Flags = append(group.Flags, Flag{o.key, o.byDefault, o.usage, o.isSwitch})
	}
	groups[processFlags].Flags = append(groups[processFlags].Flags, acceptanceFlags...)
	return groups[basicFlags:]
}

// These flags are no keys of the file, because they decide whether that file is used.
const (
	StateDirFlag          = "state-dir"
	AllowRouteChangesFlag = "allow-route-changes"
)

var acceptanceFlags = []Flag{
	{Name: StateDirFlag, Usage: "directory for a copy of the last accepted file, which a start compares with, " +
		"and serves if it refuses --config; the systemd unit sets it (default: none)"},
	{Name: AllowRouteChangesFlag, Usage: "accept one refused file, once, by the value that its refusal has printed; " +
		"retries of earlier requests then run again"},
}
