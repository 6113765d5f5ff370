package host

import (
	"slices"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/storage"
)

// images is how the log is shortened: between the inputs lie images of the core, and a start can go on from one whose
// checkpoint, with the application's state, is on disk too. Once both are there, what is before the image is
// dropped, but for the requests that it names.
//
// An image is taken together with a checkpoint that has been begun, so that the two always meet; if the checkpoint
// comes to nothing, so does the image.
type images struct {
	base    whole      // that the log begins with; zero: it begins with the first input
	dropped uint64     // what is before this record is gone, or about to be
	newest  whole      // on disk, without its checkpoint so far; zero: there is none
	taken   *wal.Image // that is being written; nil: none is
	brought [group.MaxReplicas]int64
	parts   []storage.Record // of taken, that have not been written
	ready   []uint64         // ordinals of the last checkpoints that are on disk
	jumped  uint64           // the last ordinal that the core went on after without executing what is before
	since   int64            // bytes of inputs since the last image was taken that was not given up
	sooner  int64            // likewise when the last image was taken
	size    int64            // of that image
	former  int64            // size of the one before
	tried   clock.Instant    // when the last one was taken
	useless bool             // no image can be taken of this core
}

// whole is an image that is on disk.
type whole struct {
	ordinal uint64
	needs   uint64                   // first record that a start with it reads
	brought [group.MaxReplicas]int64 // shares.total when it was taken
}

// PartBytes is how much of an image is one record: little enough that inputs which wait for the same commit do not wait
// for long.
const PartBytes = 512 << 10

// mostReady is how many checkpoints are remembered to be on disk.
const mostReady = 16

// wantsImage reports whether an image should be taken with the checkpoint that is begun now: not while one is being
// written, and not before there are as many inputs as the last one had bytes, so that images are at most half of what
// is written.
func (j *journal) wantsImage() bool {
	if j == nil {
		return false
	}
	m := &j.images
	return j.failed == nil && !m.useless && m.taken == nil && m.newest == (whole{}) && (m.since >= m.size || j.crammed())
}

// image takes an image of the core as it is after the last input, if that is what the checkpoint of an ordinal holds: a
// core that goes on after one may have executed more in the same step, and nobody makes a checkpoint there.
func (h *Host) image(ordinal uint64) {
	j := h.journal
	m := &j.images
	if executed, _, _ := h.core.Progress(); m.taken != nil || m.useless || executed != ordinal {
		return
	}
	var jobs []effect.Job
	if !j.rules.Facts {
		jobs = append(slices.Clone(j.jobs), h.out.Jobs...)
	}
	taken, ok, err := wal.Take(j.rules, j.began, h.core, j.header, h.now, j.awaited.Sends(), jobs, j.said)
	if err != nil {
		m.useless, h.out.ImageFailed = true, err
		return
	}
	if !ok {
		return
	}
	m.taken, m.brought, m.newest = taken, j.shares.total, whole{}
	m.size, m.former = int64(taken.Size()), m.size
	// An earlier run may have left a log beyond the limit. That gets room for the image, but not for new inputs.
	h.raiseLimit(max(imagesPerLog*m.size, (j.length+int64(j.bytes)+m.size)/31*32))
	taken.Back = j.back()
	m.since, m.sooner, m.tried = 0, m.since, h.now
	j.inputs = append(j.inputs, given{image: taken})
	j.given++
	j.wanted = j.given
}

// refers reports whether images name the large requests that the log has instead of having them again. Release 1 does
// not know such images.
func (j *journal) refers() bool { return feature.ImageReferences.In(j.rules.Number) }

// back is how many bytes of the log before an image may be needed because the image names what is in them. With
// four times its size the whole history of a busy replica is there. A log without room becomes as short as it can.
func (j *journal) back() int64 {
	if j.crammed() {
		return 0
	}
	back := 4 * j.images.size
	if most := j.log.MaxBytes; most > 0 {
		back = min(back, most/8)
	}
	return back
}

// Encoded hands over the parts of Output.Encode.
func (h *Host) Encoded(image *wal.Image, parts []storage.Record) {
	if h.journal.images.taken == image {
		h.journal.images.parts = parts
	}
}

// writes reports whether there is a part of an image to be written. In a log without room an image waits for its
// checkpoint: if that failed, the image would have taken room for nothing.
func (m *images) writes(crammed bool) bool {
	return len(m.parts) > 0 && (!crammed || slices.Contains(m.ready, m.taken.Ordinal))
}

// part is the next part of an image to be written, nil if there is none.
func (j *journal) part(out *Output) []storage.Record {
	m := &j.images
	if !m.writes(j.crammed()) {
		return nil
	}
	// The last room of all belongs to inputs, of which there are few by then.
	if limit := j.log.MaxBytes; limit > 0 && j.extent.Bytes+int64(len(m.parts[0].Data)) > limit/64*63 {
		m.taken, m.parts = nil, nil
		out.ImageSkipped = true
		return nil
	}
	return m.parts[:1]
}

// committed notes that a part is on disk.
func (j *journal) committed(part []storage.Record) {
	m := &j.images
	if len(m.parts) == 0 || &m.parts[0] != &part[0] {
		return // of an image that was given up meanwhile
	}
	if m.parts = m.parts[1:]; len(m.parts) == 0 {
		m.newest = whole{m.taken.Ordinal, m.taken.Needs, m.brought}
		m.taken, m.parts = nil, nil
		j.choose()
	}
}

// choose lets the log begin with the newest image if its checkpoint is on disk.
func (j *journal) choose() {
	m := &j.images
	if m.newest == (whole{}) || !slices.Contains(m.ready, m.newest.ordinal) {
		return
	}
	if j.log.Usable(m.newest.ordinal) {
		m.base, j.shares.before = m.newest, m.newest.brought
		j.shares.said = 0
	}
	m.newest = whole{}
}

// kept says that the checkpoint of an ordinal is on disk.
func (j *journal) kept(ordinal uint64) {
	if j == nil {
		return
	}
	m := &j.images
	if m.ready = append(m.ready, ordinal); len(m.ready) > mostReady {
		m.ready = slices.Delete(m.ready, 0, 1)
	}
	j.choose()
}

// unkept says that the checkpoint of an ordinal will not be on disk: an image that waits for it is of no use.
func (j *journal) unkept(ordinal uint64) (waited bool) {
	if j == nil || ordinal == 0 {
		return false
	}
	m := &j.images
	if waited = m.newest.ordinal == ordinal || m.taken != nil && m.taken.Ordinal == ordinal; waited {
		m.newest, m.taken, m.parts = whole{}, nil, nil
	}
	return waited
}

// abandoned says the same of one that is given up for a better one, which takes over its claim to an image.
func (j *journal) abandoned(ordinal uint64) {
	if j.unkept(ordinal) {
		m := &j.images
		m.since, m.size = m.since+m.sooner, m.former
	}
}

// jumped notes that the core goes on after the checkpoint of an ordinal. A start that goes through the log from before
// that needs it too.
func (j *journal) jumped(ordinal uint64) {
	if j != nil {
		j.images.jumped = ordinal
	}
}

// needed is the ordinals of the checkpoints that a start might go on from: of the image that the log begins with, of
// the newest, and of the last jump after the first.
func (j *journal) needed() (ordinals []uint64) {
	if j == nil {
		return nil
	}
	m := &j.images
	for _, ordinal := range [...]uint64{m.base.ordinal, m.newest.ordinal} {
		if ordinal > 0 {
			ordinals = append(ordinals, ordinal)
		}
	}
	if m.taken != nil {
		ordinals = append(ordinals, m.taken.Ordinal)
	}
	if m.jumped > m.base.ordinal {
		ordinals = append(ordinals, m.jumped)
	}
	return ordinals
}
