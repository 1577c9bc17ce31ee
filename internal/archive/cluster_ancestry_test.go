package archive

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/onced/onced/internal/archive/target/targettest"
	"github.com/onced/onced/internal/history"
)

func clusterWithTwoAncestors() history.Cluster {
	return history.Cluster{
		ClusterCreation: history.ClusterCreation{ID: "c"},
		Ancestors:       []string{"b", "a"},
		Fork:            history.Fork{Index: 7, Time: 1e15, Made: 2e15},
	}
}

func assertArchivedAncestry(t *testing.T, in *targettest.Memory, want history.Cluster) {
	t.Helper()
	if got, err := ReadFamily(t.Context(), in); err != nil || !reflect.DeepEqual(got, history.Clusters{want}) {
		t.Fatalf("the cluster's ancestry in the archive = %+v, %v; want %+v", got, err, want)
	}
}

func TestRestoredClusterKeepsItsFirstAnnouncedDate(t *testing.T) {
	t.Parallel()
	var to targettest.Memory
	c := clusterWithTwoAncestors()
	to.SetHook(func(_ context.Context, op targettest.Op, name string) error {
		if op == targettest.Put && (strings.Contains(name, ".") || to.Bytes(name) != nil) {
			return errors.New("the node stops before the second object")
		}
		return nil
	})
	c.Date, _ = AnnounceToAncestors(t.Context(), &to, c)
	if c.Date == 0 {
		t.Fatal("AnnounceToAncestors returned no date, although it has written its first object")
	}
	assertArchivedAncestry(t, &to, c)

	to.SetHook(nil)
	joined := clusterWithTwoAncestors()
	joined.Fork = history.Fork{}
	for _, again := range []history.Cluster{clusterWithTwoAncestors(), joined} {
		if _, err := AnnounceToAncestors(t.Context(), &to, again); err != nil {
			t.Fatal(err)
		}
		assertArchivedAncestry(t, &to, c)
	}

	var copied, emptied targettest.Memory
	for _, name := range to.Names("") {
		copied.Set(name, to.Bytes(name))
		if _, ok := ParseName(name); ok {
			t.Errorf("the ancestry link %s is parsed as the name of a base, segment or file", name)
		}
	}
	assertArchivedAncestry(t, &copied, c)
	if _, err := AnnounceToAncestors(t.Context(), &emptied, c); err != nil {
		t.Fatal(err)
	}
	assertArchivedAncestry(t, &emptied, c)
}

func TestClusterWithUnknownForkPointIsAnnouncedUndated(t *testing.T) {
	t.Parallel()
	var to targettest.Memory
	to.Set("family/README", []byte("a person's note"))
	c := clusterWithTwoAncestors()
	c.Fork = history.Fork{}
	if _, err := AnnounceToAncestors(t.Context(), &to, c); err != nil {
		t.Fatal(err)
	}
	assertArchivedAncestry(t, &to, c)
}

func FuzzParseAncestorLink(f *testing.F) {
	f.Add("family/a/c.1-7-20010909T014640.000000Z-20330518T033320.000000Z-19700101T000000.000000Z")
	f.Add("family/a/c.-1-7-x-y")
	f.Fuzz(func(t *testing.T, name string) {
		if l, ok := parseAncestorLink(name); ok {
			if all := clustersFromAncestorLinks([]clusterAncestorLink{l}); l.String() != name || len(all[0].Ancestors) != 1 {
				t.Errorf("the link %q is parsed as %+v, want one ancestor, and the same name when it is formatted",
					name, all)
			}
		}
	})
}
