package transfer

import (
	"errors"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/state/merkle"
)

// Hold says why a transfer requests only the hashes and the head of its checkpoint.
type Hold uint8

// The reasons.
const (
	NotHeld    Hold = iota
	Paused          // the links are needed for something more urgent
	Assembling      // the owner supplies the other blocks (Agent.Supply), and the transfer does not complete
)

// Errors of Agent.Supply.
var (
	ErrDiffers = errors.New("the snapshot differs from the checkpoint")
	errEnded   = errors.New("the transfer has ended")
)

// Hold holds this transfer and the following ones, or releases them.
func (a *Agent) Hold(h Hold) {
	a.mu.Lock()
	if f := a.fetcher; f.hold != h {
		f.hold = h
		f.step(a.clock.Now())
	}
	a.mu.Unlock()
	a.rouse()
}

// Head returns the checkpoint that is being fetched and its first block, once the whole head has arrived.
func (a *Agent) Head() (m merkle.Manifest, first []byte, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f := a.fetcher
	if f.incoming == nil || a.ending {
		return m, nil, false
	}
	for i := range f.manifest.HeadBlocks() {
		if !f.incoming.Has(i) {
			return m, nil, false
		}
	}
	first, err := f.incoming.Block(0)
	return f.manifest, first, err == nil
}

// Supply gives a block to the transfer of t, which is Assembling. The error is ErrDiffers if t has another block there.
func (a *Agent) Supply(t Target, number int, block []byte) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	f := a.fetcher
	switch {
	case f.target != t || f.incoming == nil || a.ending:
		return errEnded
	case number >= f.manifest.Count():
		return ErrDiffers
	}
	right, err := f.incoming.Supply(number, block)
	if err == nil && !right {
		return ErrDiffers
	}
	if err == nil && f.phase == fetching {
		f.advance()
	}
	a.publish()
	return err
}

// wanted returns how many of the phase's items may be requested now.
func (f *Fetcher) wanted() int {
	if f.phase == fetching && f.hold != NotHeld {
		return f.manifest.HeadBlocks()
	}
	return f.count
}

// remind renews the pins of all replicas, also of those from which nothing is being requested. It sends a request
// without numbers, which every release accepts.
func (f *Fetcher) remind(now clock.Instant) {
	if f.phase != recovering && f.phase != fetching || now < f.reminded.Add(remindEvery) {
		return
	}
	f.reminded = now
	for i := range f.helpers {
		if h, id := &f.helpers[i], group.FromIndex(i); id != f.o.Self && !h.liar && len(h.asks) == 0 {
			a := frame{kind: blockAsk, session: h.session, digest: f.target.Digest, received: h.received}
			f.out = append(f.out, outgoing{id, a.append(nil)})
		}
	}
}
