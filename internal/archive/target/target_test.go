package target_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/archive/target/targettest"
)

func TestDirectoryMeetsTheTargetContract(t *testing.T) {
	runTargetContractTests(t, func(t *testing.T) target.Target { return openTarget(t, filepath.Join(t.TempDir(), "not", "there")) })
}

func TestMemoryMeetsTheTargetContract(t *testing.T) {
	runTargetContractTests(t, func(*testing.T) target.Target { return new(targettest.Memory) })
}

// runTargetContractTests checks what every target promises. fresh returns an empty one.
func runTargetContractTests(t *testing.T, fresh func(*testing.T) target.Target) {
	for name, check := range map[string]func(*testing.T, target.Target){
		"stores, replaces and deletes": checkPutReplaceAndDelete,
		"lists by prefix":              checkListByPrefix,
		"lists a part":                 checkFoldersAndListAfter,
		"lists in pages":               checkPagedListing,
		"a failed put leaves nothing":  checkFailedPutLeavesNothing,
		"memory does not grow":         checkLargeObjectIsStreamed,
		"refuses bad names":            checkInvalidNamesAreRefused,
		"ends with its context":        checkCallsEndWithContext,
	} {
		t.Run(name, func(t *testing.T) { check(t, fresh(t)) })
	}
}

func checkPutReplaceAndDelete(t *testing.T, to target.Target) {
	if _, err := to.Get(t.Context(), "a/b"); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("Get of a missing object: err = %v, want fs.ErrNotExist", err)
	}
	for _, size := range []int{1, 0, 4 << 20, 4<<20 + 1, 300} {
		content := randomBytes(size)
		putObject(t, to, "a/b", content)
		if !bytes.Equal(getObject(t, to, "a/b"), content) {
			t.Fatalf("an object of %d bytes came back changed", size)
		}
		var listed []target.Object
		requireNoError(t, to.List(t.Context(), "", func(o target.Object) error { listed = append(listed, o); return nil }))
		if len(listed) != 1 || listed[0].Size != int64(size) || time.Since(listed[0].Modified).Abs() > time.Hour {
			t.Fatalf("an object of %d bytes is listed as %v, want it once, with that size and a recent time",
				size, listed)
		}
	}
	for range 2 {
		requireNoError(t, to.Delete(t.Context(), "a/b"))
		assertListedNames(t, to, "")
	}
}

func checkListByPrefix(t *testing.T, to target.Target) {
	assertListedNames(t, to, "")
	all := []string{"a/b/1", "a/b/2", "a/bc/1", "a/c", "ab/é 1+2:3%4", "top"}
	for _, name := range all {
		putObject(t, to, name, []byte(name))
	}
	for _, prefix := range []string{"", "a", "a/", "a/b", "a/b/", "a/b/1", "ab/é ", "b", "none/such/"} {
		assertListedNames(t, to, prefix, slices.DeleteFunc(slices.Clone(all), func(name string) bool { return !strings.HasPrefix(name, prefix) })...)
	}
	calls := 0
	if err := to.List(t.Context(), "", func(target.Object) error { calls++; return io.EOF }); err != io.EOF || calls != 1 {
		t.Fatalf("a listing whose callback returns EOF returned %v after %d calls, want EOF after 1", err, calls)
	}
}

func checkFoldersAndListAfter(t *testing.T, to target.Target) {
	all := []string{"a/b/01-x", "a/b/02-x", "a/b/10-x", "a/c/1", "a/top", "b/1"}
	for _, name := range all {
		putObject(t, to, name, []byte(name))
	}
	for prefix, want := range map[string][]string{"": {"a", "b"}, "a/": {"b", "c"}, "a/b/": nil, "none/": nil} {
		if got, err := target.Folders(t.Context(), to, prefix); err != nil || !slices.Equal(got, want) {
			t.Errorf("folders of %q = %q, %v; want %q", prefix, got, err, want)
		}
	}
	for after, want := range map[string][]string{"a/b/00": all[:3], "a/b/02": all[1:3], "a/b/02-x": all[2:3], "a/b/11": nil} {
		var got []string
		requireNoError(t, target.ListAfter(t.Context(), to, "a/b/", after, func(o target.Object) error { got = append(got, o.Name); return nil }))
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("listing after %q = %q, want %q", after, got, want)
		}
	}
}

func checkPagedListing(t *testing.T, to target.Target) {
	var names []string
	var puts errgroup.Group
	puts.SetLimit(16)
	for i := range 1100 {
		name := fmt.Sprintf("cluster/%d/segments/%04d", i/1050, i)
		names = append(names, name)
		puts.Go(func() error { return to.Put(t.Context(), name, strings.NewReader(""), 0) })
	}
	requireNoError(t, puts.Wait())
	assertListedNames(t, to, "cluster/", names...)

	if _, inMemory := to.(*targettest.Memory); !inMemory {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		if err := to.List(ctx, "", func(target.Object) error { cancel(); return nil }); !errors.Is(err, context.Canceled) {
			t.Fatalf("listing cancelled midway: err = %v, want context.Canceled", err)
		}
	}
	// As removal does.
	requireNoError(t, to.List(t.Context(), "", func(o target.Object) error {
		if strings.HasSuffix(o.Name, "00") {
			return to.Delete(t.Context(), o.Name)
		}
		return nil
	}))
	assertListedNames(t, to, "", slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "00") })...)
}

func checkFailedPutLeavesNothing(t *testing.T, to target.Target) {
	putObject(t, to, "old", []byte("before"))
	for _, name := range []string{"old", "new"} {
		if err := to.Put(t.Context(), name, bytes.NewReader(randomBytes(5<<20)), 6<<20); err == nil {
			t.Fatal("content that ends early was stored")
		}
	}
	assertListedNames(t, to, "", "old")
	if got := getObject(t, to, "old"); string(got) != "before" {
		t.Fatalf("a failed Put has changed the earlier object: it has %d bytes, want its 6", len(got))
	}
}

// repeatingContent is content of any size that takes no memory.
type repeatingContent struct{}

var repeatedBlock = randomBytes(1<<16 - 15)

func (repeatingContent) ReadAt(p []byte, offset int64) (int, error) {
	for n := 0; n < len(p); {
		n += copy(p[n:], repeatedBlock[(offset+int64(n))%int64(len(repeatedBlock)):])
	}
	return len(p), nil
}

func checkLargeObjectIsStreamed(t *testing.T, to target.Target) {
	if _, inMemory := to.(*targettest.Memory); inMemory {
		return
	}
	const size = 48 << 20
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	requireNoError(t, to.Put(t.Context(), "large", repeatingContent{}, size))
	object, err := to.Get(t.Context(), "large")
	requireNoError(t, err)
	defer object.Close()
	got := sha256Of(t, object)
	runtime.ReadMemStats(&after)
	if got != sha256Of(t, io.NewSectionReader(repeatingContent{}, 0, size)) {
		t.Error("the object came back changed")
	}
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > size/8 {
		t.Errorf("Put and Get of %d bytes allocated %d, want at most an eighth", size, allocated)
	}
}

func checkInvalidNamesAreRefused(t *testing.T, to target.Target) {
	for _, name := range []string{"", ".", "../up", "a/../b", "/a", "a/", "a//b", "a/.hidden"} {
		_, getErr := to.Get(t.Context(), name)
		for _, err := range []error{getErr, to.Put(t.Context(), name, repeatingContent{}, 1), to.Delete(t.Context(), name)} {
			if err == nil || !strings.Contains(err.Error(), "not a valid name") {
				t.Errorf("call with the object name %q: err = %v, want the name refused as not valid", name, err)
			}
		}
	}
}

func checkCallsEndWithContext(t *testing.T, to target.Target) {
	putObject(t, to, "a", []byte("a"))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for call, err := range tryEveryOperation(ctx, to) {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%s with a cancelled context: err = %v, want context.Canceled", call, err)
		}
	}
	assertListedNames(t, to, "", "a")
}

// tryEveryOperation makes each call on the object a, all at once, and returns their errors.
func tryEveryOperation(ctx context.Context, to target.Target) map[string]error {
	var put, get, list, remove error
	var calls errgroup.Group
	calls.Go(func() error { put = to.Put(ctx, "a", repeatingContent{}, 10); return nil })
	calls.Go(func() error { _, get = to.Get(ctx, "a"); return nil })
	calls.Go(func() error { list = to.List(ctx, "", func(target.Object) error { return nil }); return nil })
	calls.Go(func() error { remove = to.Delete(ctx, "a"); return nil })
	_ = calls.Wait()
	return map[string]error{"put": put, "get": get, "list": list, "delete": remove}
}

func requireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openTarget returns a target that waits for a slow server. A server may finish an upload that was given up and
// sent again, and so undo later ones. An archive has one content for each name, but these tests have several.
func openTarget(t *testing.T, url string) target.Target {
	t.Helper()
	to, err := target.Open(url)
	requireNoError(t, err)
	target.SetStallTimeout(to, 5*time.Minute)
	return to
}

func randomBytes(size int) []byte {
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(content)
	return content
}

func sha256Of(t *testing.T, r io.Reader) string {
	t.Helper()
	hash := sha256.New()
	_, err := io.Copy(hash, r)
	requireNoError(t, err)
	return string(hash.Sum(nil))
}

func putObject(t *testing.T, to target.Target, name string, content []byte) {
	t.Helper()
	requireNoError(t, to.Put(t.Context(), name, bytes.NewReader(content), int64(len(content))))
}

func getObject(t *testing.T, from target.Target, name string) []byte {
	t.Helper()
	object, err := from.Get(t.Context(), name)
	requireNoError(t, err)
	defer object.Close()
	content, err := io.ReadAll(object)
	requireNoError(t, err)
	return content
}

func assertListedNames(t *testing.T, in target.Target, prefix string, want ...string) {
	t.Helper()
	var got []string
	requireNoError(t, in.List(t.Context(), prefix, func(o target.Object) error { got = append(got, o.Name); return nil }))
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Fatalf("the prefix %q lists %d objects, want %d: %.300s", prefix, len(got), len(want), strings.Join(got, ", "))
	}
}
