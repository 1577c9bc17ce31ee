package gatewayserver

import (
	"os"
	"strings"
)

// InstallComparison is what onced install needs to know of a configuration before a restart.
type InstallComparison struct {
	UnsafeChanges []string
	Permit        string // the value of --allow-route-changes with which a start makes them; "": it needs none

	HasStateDir     bool // a gateway that keeps its accepted file has started here
	HasAcceptedFile bool
	IsAccepted      bool // that file is this configuration
}

// CompareForInstall compares c with the accepted file, as its start will. If there is none, it compares c with
// replacedFile, unless that is "".
func (c *Config) CompareForInstall(replacedFile string) (result InstallComparison, err error) {
	dir := c.source.Values[StateDirFlag]
	if _, err := os.Stat(dir); err == nil {
		result.HasStateDir = true
	}
	accepted, err := readAcceptedFile(dir)
	switch {
	case err != nil:
		return result, err
	case accepted != nil:
		snapshot := c.takeSnapshot()
		result.HasAcceptedFile, result.IsAccepted = true, accepted.Digest == snapshot.digest()
		if result.UnsafeChanges = c.compareWithAccepted(accepted).unsafe; result.UnsafeChanges != nil {
			result.Permit = accepted.permitFor(snapshot)
		}
	case replacedFile != "":
		if old, err := c.loadReplacedFile(replacedFile); err != nil {
			result.UnsafeChanges = []string{"the installed file cannot be compared: " + strings.TrimPrefix(err.Error(), "--against ")}
		} else {
			result.UnsafeChanges = c.compareWith(old).unsafe
		}
	}
	return result, nil
}
