package host

import "github.com/prometheus/procfs"

// processorModel returns the name of the processor, or "": some architectures have none.
func processorModel(proc procfs.FS) string {
	processors, _ := proc.CPUInfo()
	if len(processors) == 0 {
		return ""
	}
	return processors[0].ModelName
}
