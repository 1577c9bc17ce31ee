// Package repotest holds the tests of the repository itself: which package may
// import which, the pinned versions, and the documents.
package repotest

import (
	"log"
	"os"
	"testing"
)

// TestMain runs the tests at the root of the repository.
func TestMain(m *testing.M) {
	if err := os.Chdir("../.."); err != nil {
		log.Fatal(err)
	}
	m.Run()
}
