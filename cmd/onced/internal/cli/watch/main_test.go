package watch

import (
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli/admin"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
)

var program = clitest.NewProgram(Commands, admin.Commands)

func TestMain(m *testing.M) {
	clitest.PrepareProcess()
	m.Run()
}
