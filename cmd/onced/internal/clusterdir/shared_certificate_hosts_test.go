package clusterdir

import (
	"path/filepath"
	"slices"
	"testing"
)

func TestSharedHostsExcludeEachNodesOwnHost(t *testing.T) {
	t.Parallel()
	want := []string{"onced.example.com", "10.0.9.9"}
	for _, nodes := range [][]string{{"n1=10.0.0.1"}, {"n1=a.example.com", "n2=b.example.com"}} {
		addresses, _ := ParseNodeAddresses(nodes)
		f := Folder(filepath.Join(t.TempDir(), "c"))
		if _, err := f.Create(addresses, want, "token", "hash", false, nil); err != nil {
			t.Fatal(err)
		}
		if got := f.SharedHosts(nil); !slices.Equal(got, want) {
			t.Errorf("SharedHosts of the nodes %v = %v, want %v", nodes, got, want)
		}
	}
}
