package main

import (
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
)

var program = clitest.Program(rootCommand)

func TestMain(m *testing.M) {
	clitest.PrepareProcess()
	testscript.Main(m, map[string]func(){"onced": main})
}
