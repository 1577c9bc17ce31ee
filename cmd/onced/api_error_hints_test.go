package main

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
)

// The general hint for an invalid key would send the operator to the key's characters.
func TestAKeyFromTheFutureGetsAHintAboutClocks(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("slow")
	}
	endpoints, _ := program.StartDevCluster(t, "--nodes", "1", "--port", strconv.Itoa(clitest.FreePortBlock(t, 1)))
	ms := time.Now().Add(48 * time.Hour).UnixMilli()
	key := fmt.Sprintf("%08x-%04x-7000-8000-000000000001", ms>>16, ms&0xffff)

	program.Run(t, nil, "", "reserve", key, "--endpoints", endpoints[0]).
		AssertExitAndOutput(t, cli.ExitUsage, "log time is behind", "compare the clocks with a trusted source")
}
