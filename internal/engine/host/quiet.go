package host

import (
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
)

// A checkpoint is due by what is executed. While there is no quorum nothing is, and yet the replicas talk, and remember
// that: after long enough the log would be full. So a replica whose log has grown by a part of its limit since its last
// image, with no checkpoint under way, makes one for itself, as of the last ordinal that it has executed. Nobody votes
// for it.

// quietShare is which part of the log's limit the inputs after an image may fill until that happens, and quietLeast the
// least that is worth it.
const (
	quietShare = 8
	quietLeast = 1 << 20
)

// relieve begins such a checkpoint if it is time to.
func (h *Host) relieve() {
	j := h.journal
	if j == nil || j.log.MaxBytes == 0 || j.failed != nil || h.scheduler.making != 0 || h.end.Cut != 0 {
		return
	}
	m := &j.images
	if m.useless || m.taken != nil || m.newest != (whole{}) || h.unconfirmed() {
		return
	}
	if m.since < max(quietLeast, 2*m.size, j.log.MaxBytes/quietShare) && !j.triesAgain(h.now) {
		return
	}
	state := h.core.State()
	if state.Ordinal == 0 {
		return // there is nothing that a checkpoint could hold
	}
	h.image(state.Ordinal)
	if m.taken == nil {
		return
	}
	if j.log.Usable(state.Ordinal) {
		j.kept(state.Ordinal)
		return
	}
	h.makeQuietly(state)
}

// makeQuietly has a checkpoint made for which the replica does not vote.
func (h *Host) makeQuietly(state *effect.State) {
	h.scheduler.making, h.scheduler.quiet = state.Ordinal, state.Ordinal
	h.checkpointNow(state)
}

// The last quarter of the log belongs to what shortens it. A replica whose log has come that far takes nothing new
// while an image and its checkpoint are on their way to the disk. So whatever has filled the log, the replica gets out
// of that by itself. If the image or the checkpoint fails, it goes on for a while, and tries again. In the last eighth
// it does not go on: it tries until one succeeds, because a replica that waits helps itself, and one that has stopped
// waits for people.

const (
	// patience is how long a replica whose log has no room goes on after it began an image that came to nothing, and
	// impatience how long it waits in the last eighth.
	patience   = 5 * time.Second
	impatience = time.Second
)

// lacksRoom reports whether the log has less room than a part of what it may have, or than a few images: one at least
// has to fit in. Only half of the log is kept for that.
func (j *journal) lacksRoom(part, images int64) bool {
	if j == nil || j.log.MaxBytes == 0 {
		return false
	}
	most := j.log.MaxBytes
	return most-j.length-int64(j.bytes) < min(most/2, max(most/part, images*j.images.size))
}

// crammed reports whether the log has come to its last quarter, and full whether it has come to its last eighth.
func (j *journal) crammed() bool { return j.lacksRoom(4, 4) }
func (j *journal) full() bool    { return j.lacksRoom(8, 2) }

// triesAgain reports whether a log without room has its next image taken now, whatever its size.
func (j *journal) triesAgain(now clock.Instant) bool {
	wait := patience
	if j.full() {
		wait = impatience
	}
	return j.crammed() && now >= j.images.tried.Add(wait)
}

// shortens reports whether an image that the log could begin with is under way.
func (j *journal) shortens() bool {
	m := &j.images
	return m.taken != nil || m.newest != (whole{}) || m.dropped < m.base.needs
}

// imagesPerLog is how many images the limit must hold: two, twice their size of inputs between them, and the reserve
// of crammed.
const imagesPerLog = 8

// raiseLimit raises the limit of the log to a size, as far as Log.Ceiling allows.
func (h *Host) raiseLimit(bytes int64) {
	j := h.journal
	if bytes = min(bytes, j.log.Ceiling); bytes > j.log.MaxBytes {
		if j.log.MaxBytes == h.cfg.Log.MaxBytes {
			h.out.RaisedLimit = bytes
		}
		j.log.MaxBytes, j.shares.most = bytes, share(bytes, h.cfg.Core.Group.F())
	}
}
