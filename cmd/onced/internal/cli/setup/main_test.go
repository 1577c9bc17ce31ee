package setup

import (
	"testing"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/admin"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/cmd/onced/internal/cli/serve"
)

var program = clitest.NewProgram(
	Commands, admin.Commands,
	func(a *cli.App) []*cobra.Command { return serve.Commands(a, GatewayInitCommand(a)) },
)

func TestMain(m *testing.M) {
	clitest.PrepareProcess()
	m.Run()
}
