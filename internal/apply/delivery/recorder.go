package delivery

import "github.com/primebft/prime/internal/core/effect"

// Weigh is what a delivery takes in memory until it is recorded, in bytes.
func Weigh(d *effect.Delivery) int {
	size := entryBytes
	for i := range d.Updates {
		size += recordBytes + len(d.Updates[i].Payload)
	}
	return size
}

// RecordStep turns the ordinals that the core has executed into records, so that copying and hashing payloads is no
// part of a step of the core. It waits neither for the application nor for the disk of a durable replica: a quorum has
// committed these ordinals durably, so a replica that loses them executes the same ones again.
func (d *Deliverer) RecordStep() Step {
	live := d.missing != nil && !d.o.Replaying() // before Take, so that no ordinal of the log is overlooked
	d.executed = d.o.Take(d.executed)
	for i := range d.executed {
		if e := &d.executed[i]; e.Jump != nil {
			d.missing = d.jumpStream(e.Jump)
		} else if d.missing == nil {
			d.o.Records.append(e)
		}
	}
	switch {
	case len(d.executed) > 0:
		d.o.Progress()
		return Advanced
	case live:
		d.o.Broke(d.missing)
		return Finished
	}
	return Idle
}

// jumpStream lets the stream go on after a checkpoint that the core has jumped to.
func (d *Deliverer) jumpStream(state *effect.State) error {
	if !d.o.Records.needsJump(state.Ordinal) {
		return nil // it is there already: an epoch has ended in this process
	}
	to, err := d.o.Checkpoints.After(state.Ordinal)
	if err != nil {
		d.o.Records.relived() // or the replay would wait for this checkpoint's records, and never report the error
		return err
	}
	d.o.Records.jump(to)
	return nil
}
