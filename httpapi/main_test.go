package httpapi

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/onced/onced/internal/lab/nodetest"
)

// TestMain checks what no single test can see: goroutines that are still running, and responses in
// openapi.yaml that no test has received.
func TestMain(m *testing.M) {
	nodetest.CollectGarbageLessOften()
	nodetest.LengthenTimeouts()
	flag.Parse()
	code := m.Run()
	if code == 0 && flagIsUndefinedOrEquals("test.fuzz", "") {
		if err := goleak.Find(goleak.IgnoreAnyFunction(nodetest.HTTPLinger)); err != nil {
			fmt.Println(err)
			code = 1
		}
	}
	if code == 0 && ranAllTests() {
		code = reportUntestedOpenAPIResponses()
	}
	os.Exit(code)
}

// ranAllTests reports whether all tests were run.
func ranAllTests() bool {
	return flagIsUndefinedOrEquals("test.run", "") && flagIsUndefinedOrEquals("test.skip", "") &&
		flagIsUndefinedOrEquals("test.list", "") && flagIsUndefinedOrEquals("test.fuzz", "") &&
		!testing.Short()
}

func flagIsUndefinedOrEquals(name, value string) bool {
	f := flag.Lookup(name)
	return f == nil || f.Value.String() == value
}

func reportUntestedOpenAPIResponses() int {
	c, err := loadOpenAPIContract()
	if err != nil {
		fmt.Println(err)
		return 1
	}
	left := c.UnseenResponses()
	for _, a := range left {
		fmt.Printf("openapi.yaml describes a response that no test has seen: %s\n", a)
	}
	if len(left) > 0 {
		return 1
	}
	return 0
}
