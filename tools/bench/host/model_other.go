//go:build !linux

package host

import "github.com/prometheus/procfs"

// processorModel returns "", because procfs reads it only on Linux.
func processorModel(procfs.FS) string { return "" }
