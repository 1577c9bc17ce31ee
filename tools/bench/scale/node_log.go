package scale

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

// What a node logs at the end of its work in the background.
const (
	filterBuilt    = "the filter for new keys is full"
	recordsChecked = "the records match the state hash"
	baseArchived   = "archived a base"
	backupWritten  = "backup"
)

// awaitLogged waits until a node has logged a message, and returns when it did.
func awaitLogged(ctx context.Context, n *node, message string) (at time.Time, err error) {
	field := fmt.Sprintf(" msg=%q ", message)
	if !strings.Contains(message, " ") {
		field = " msg=" + message + " "
	}
	err = localcluster.Await(ctx, 6*startTimeout, func() error {
		log, err := os.ReadFile(n.Log)
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(log)) {
			if strings.Contains(line, field) {
				at, err = logTime(line)
				return err
			}
		}
		return fmt.Errorf("%s has not logged %q", n.ID, message)
	}, n)
	return at, err
}

// logTime parses time=2026-11-30T22:18:33.908Z at the start of a line.
func logTime(line string) (time.Time, error) {
	text, _, _ := strings.Cut(strings.TrimPrefix(line, "time="), " ")
	return time.Parse(time.RFC3339Nano, text)
}
