package main

import (
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/onced/onced/internal/lab/nodetest"
)

var program = Program(rootCommand)

func TestMain(m *testing.M) {
	nodetest.CollectGarbageLessOften()
	nodetest.LengthenTimeouts()
	nodetest.SetParallelism(6)
	testscript.Main(m, map[string]func(){"onced": main})
}
