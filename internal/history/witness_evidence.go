package history

import "slices"

// WitnessState says what a witness shows about the data.
type WitnessState int

// The states of a witness.
const (
	// Failing means that it hangs or gives I/O errors.
	Failing WitnessState = iota
	// Missing means that the file that the node has written last is not there. Another file at that path
	// can show a loss, but clears nothing: it may have been left under a mount point.
	Missing
	// New means that the node has never written a witness at this path, as far as its data knows.
	New
	// Compared means that the file that the node has written last was read.
	Compared
)

// Witness is the evidence of one witness file.
type Witness struct {
	State   WitnessState
	Regular bool // it is written every few seconds, and not only with a backup
	Loss    Loss
	Problem string // why it is Failing or Missing
}

// WitnessFile is what a witness file says about this node. It is zero if there is no usable file.
type WitnessFile struct {
	ID    string // random; empty up to version 0.4.0
	Index uint64 // that the node had confirmed
	// Current means that Index cannot show a loss here: this process has written it, or a node that
	// shares the file.
	Current bool
}

// maxFormerWitnesses limits WitnessRecord.Former. Forgetting the oldest can hide a loss, but refuses nobody.
const maxFormerWitnesses = 8

// WitnessRecord is what a node stores about one of its witnesses.
type WitnessRecord struct {
	Path string `json:"path,omitzero"`
	ID   string `json:"id,omitzero"`
	// Index is one that the file has had. It distinguishes the file from an earlier copy of it, which has its id.
	Index  uint64          `json:"index,omitzero"`
	Former []FormerWitness `json:"former,omitempty"` // the oldest first
}

// FormerWitness is a file that the node has stopped writing, and that may appear again.
type FormerWitness struct {
	ID string `json:"id"`
	// Has is where the data ended when the node went on without that file. Soon the node has more
	// entries than an old copy had lost, and then only this index shows the loss.
	Has uint64 `json:"has"`
}

// CompareFile compares the file at path with the data. unseen is where the data ended at the first start
// that the recorded witness has not checked.
func (r WitnessRecord) CompareFile(path string, file WitnessFile, unseen uint64) Witness {
	w := Witness{State: Missing}
	switch {
	case r.ID == "" || r.Path != path:
		w.State = New
	case file.ID == r.ID && (file.Current || file.Index >= r.Index):
		w.State = Compared
	}
	if !file.Current {
		w.Loss = DetectLoss(file.Index, r.maxIndexWithoutLoss(file.ID, unseen))
	}
	return w
}

// maxIndexWithoutLoss returns the highest index that the file with that id has if nothing was lost.
func (r WitnessRecord) maxIndexWithoutLoss(id string, unseen uint64) uint64 {
	if id == r.ID {
		return unseen
	}
	for _, former := range r.Former {
		if former.ID == id {
			return former.Has
		}
		unseen = min(unseen, former.Has)
	}
	return unseen // the file is older than all of these, or was made in a history that is lost
}

// Adopt returns the record of a node that writes the file with that id from now on. left is the limit
// for the recorded file: where the data ends now if that was compared, or else unseen.
func (r WitnessRecord) Adopt(path, id string, left uint64) WitnessRecord {
	former := slices.DeleteFunc(slices.Clone(r.Former), func(f FormerWitness) bool { return f.ID == id })
	if r.ID != id {
		former = append(former, FormerWitness{r.ID, left})
	}
	return WitnessRecord{Path: path, ID: id, Former: lastN(former, maxFormerWitnesses)}
}
