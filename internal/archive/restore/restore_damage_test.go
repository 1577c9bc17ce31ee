package restore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/lab/nodetest"
)

// archiveRandomBasesAndSegments lets that many nodes archive two bases and all entries after the first of them.
// Their segments end at different entries, and some overlap.
func (h *archivedHistory) archiveRandomBasesAndSegments(rnd *rand.Rand, nodes int) {
	end := uint64(len(h.steps) - 1)
	for node := range nodes {
		instance := fmt.Sprint("n", node+1)
		at := h.archiveBase(instance, 1+rnd.Uint64N(5)).Index
		h.archiveBase(instance, 10+rnd.Uint64N(end-9))
		for at < end {
			first := at + 1 - rnd.Uint64N(4)/3
			at = min(end, at+1+rnd.Uint64N(10))
			h.archiveSegment(instance, first, at)
		}
	}
}

func (h *archivedHistory) randomRestorePoint(rnd *rand.Rand) Until {
	index := 5 + rnd.IntN(len(h.steps)-5)
	return []Until{{}, {Index: uint64(index)}, {Time: h.steps[index].Time}}[rnd.IntN(3)]
}

// expectedRestoreIndex returns the index of the state at until, if the archive ends with the entry end.
func (h *archivedHistory) expectedRestoreIndex(until Until, end uint64) uint64 {
	for until.Index > 0 && end > until.Index || until.Time > 0 && h.steps[end].Time > until.Time {
		end--
	}
	return h.steps[end].Index
}

// damageKinds return what becomes of an object; nil: it is removed.
var damageKinds = []func(rnd *rand.Rand, content, another []byte) []byte{
	func(*rand.Rand, []byte, []byte) []byte { return nil },
	func(rnd *rand.Rand, content, _ []byte) []byte {
		content[rnd.IntN(len(content))] ^= 1 << rnd.IntN(8)
		return content
	},
	func(rnd *rand.Rand, content, _ []byte) []byte { return content[:rnd.IntN(len(content))] },
	func(_ *rand.Rand, content, _ []byte) []byte { return append(content, 0) },
	func(_ *rand.Rand, _, another []byte) []byte { return append([]byte{}, another...) },
}

// damageOrRemoveObject removes or changes an object, and reports whether it is gone.
func (h *archivedHistory) damageOrRemoveObject(rnd *rand.Rand, name string, how int) (removed bool) {
	content := h.Bytes(name)
	others := slices.DeleteFunc(h.Names(""), func(other string) bool { return string(h.Bytes(other)) == string(content) })
	if len(content) == 0 {
		content = []byte{1, 2}
	}
	content = damageKinds[how](rnd, content, h.Bytes(others[rnd.IntN(len(others))]))
	if how == 0 {
		h.Remove(name)
		return true
	}
	h.Set(name, content)
	return false
}

// With any one object missing or damaged, a restore is right, or refuses and names what it lacks,
// or ends where the rest of the archive ends. With a second node's copies it is always right.
func TestRestoreIsNeverWrongWithOneObjectLostOrDamaged(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	const end = 40
	h := newHistoryWithEmptyArchive(t, end)
	empty := h.Clone()
	outcomes := map[string]int{}

	for seed := range nodetest.ShortOrLong[uint64](6, 200) {
		rnd := rand.New(rand.NewPCG(seed, 66))
		nodes := []int{1, 1, 2, 1, 3, 1}[seed%6]
		h.Memory = empty.Clone()
		h.archiveRandomBasesAndSegments(rnd, nodes)
		whole := h.Memory
		for _, name := range whole.Names("") {
			for how := range damageKinds {
				h.Memory = whole.Clone()
				removed := h.damageOrRemoveObject(rnd, name, how)
				until := h.randomRestorePoint(rnd)
				outcome, err := h.restoreAndClassifyOutcome(name, removed, until)
				if err != nil || nodes > 1 && outcome != "right" {
					t.Fatalf("seed %d, damage %d to %s, until %+v: the restore's outcome is %q (%v); "+
						"want the right state or, without a second copy, an earlier end "+
						"or a refusal that names the loss",
						seed, how, name, until, outcome, err)
				}
				outcomes[outcome]++
				faults := must(h.newRestoreJob(h, Until{}).Verify(t.Context()))
				changed := string(h.Bytes(name)) != string(whole.Bytes(name))
				if found := len(faults) == 1 && faults[0].Object.String() == name; !removed && changed && !found {
					t.Fatalf("seed %d, damage %d to %s: Verify finds %v, want exactly that object",
						seed, how, name, faults)
				}
			}
		}
	}

	if len(outcomes) != 3 {
		t.Errorf("outcomes of the restores = %v, want each of right, earlier and refused", outcomes)
	}
}

// restoreAndClassifyOutcome restores after one object was damaged or removed.
// The error says why the outcome is not allowed.
func (h *archivedHistory) restoreAndClassifyOutcome(name string, removed bool, until Until) (outcome string, _ error) {
	object, _ := archive.ParseName(name)
	end := uint64(len(h.steps) - 1)
	job := h.newRestoreJob(h, until)
	got, err := h.runRestoreAndCheckState(h.t.Context(), job)
	refusal, refused := errors.AsType[*Refusal](err)
	switch {
	case err == nil && got.Index == h.expectedRestoreIndex(until, end):
		return "right", nil
	case err == nil && job.End.Index < end && got.Index == h.expectedRestoreIndex(until, job.End.Index):
		return "earlier", nil
	case !refused:
		return "wrong", fmt.Errorf("result = %+v, err = %v", got, err)
	}

	named := strings.Contains(refusal.Why, name)
	if removed && object.Kind == archive.KindSegment { // nothing knows its name any more
		named = refusal.Reach+1 >= object.First && refusal.Reach < object.Last && strings.Contains(refusal.Why, fmt.Sprint("entries ", refusal.Reach+1))
		named = named || until.Index > job.End.Index
	}
	if removed && object.Kind == archive.KindBase {
		named = strings.Contains(refusal.Why, "the archive begins at")
	}
	if !named {
		return "refused", refusal
	}

	if refusal.Reach > 0 {
		h.assertRestoresTo(Until{Index: refusal.Reach}, h.steps[refusal.Reach].Index)
	}
	return "refused", nil
}

// Whatever happens to its objects, an archive gives a state that the cluster had, or a refusal.
// The --until of a refusal works, unless it meets further damage: then that is named, with an
// earlier --until or none.
func FuzzRestore(f *testing.F) {
	f.Add(uint64(1), []byte{0, 0, 7, 1, 20, 2})
	f.Add(uint64(2), []byte{9, 0, 10, 0, 11, 4, 30, 3, 31, 1})
	h := newHistoryWithEmptyArchive(f, 40)
	empty := h.Clone()
	f.Fuzz(func(t *testing.T, seed uint64, harmed []byte) {
		rnd := rand.New(rand.NewPCG(seed, 66))
		h.t, h.Memory = t, empty.Clone()
		h.archiveRandomBasesAndSegments(rnd, 2)
		for pair := range slices.Chunk(harmed[:min(len(harmed), 16)&^1], 2) {
			names := h.Names("")
			h.damageOrRemoveObject(rnd, names[int(pair[0])%len(names)], int(pair[1])%len(damageKinds))
		}

		_, err := h.restoreUntil(h.randomRestorePoint(rnd))
		for err != nil {
			refusal, refused := errors.AsType[*Refusal](err)
			if !refused {
				t.Fatalf("restore from a damaged archive: err = %v, want success or a Refusal", err)
			}
			if refusal.Reach == 0 {
				break
			}
			_, err = h.restoreUntil(Until{Index: refusal.Reach})
			if next, again := errors.AsType[*Refusal](err); again && (next.Reach >= refusal.Reach || !strings.Contains(next.Why, clusterID+"/")) {
				t.Fatalf("refusal: %v\nwith the suggested --until %d: %v\nwant success, or a damaged "+
					"object and an earlier --until", refusal, refusal.Reach, next)
			}
		}
		must(Inspect(t.Context(), must(Scan(t.Context(), h))))
	})
}
