package serve

import (
	"testing"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/admin"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/cmd/onced/internal/cli/keys"
)

var program = clitest.NewProgram(
	func(a *cli.App) []*cobra.Command { return Commands(a) },
	keys.Commands, admin.Commands,
)

func TestMain(m *testing.M) {
	clitest.PrepareProcess()
	m.Run()
}
