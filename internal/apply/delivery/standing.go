package delivery

import "github.com/primebft/prime/app"

// Standing is how far the application of a replica is, for people and for whoever submits updates.
type Standing struct {
	State   State
	Why     string  // Failed: what happened
	Way     app.Way // how it comes to state that it lacks
	Ordinal uint64  // last one that it has dealt with
	Bytes   int     // records that wait for it
	Missed  uint64  // records that it was not given
	// MissedFrom is the first ordinal that it will not be given, or not as long as it is too slow; 0 if there is none.
	MissedFrom uint64
}

// Answers reports whether it will answer an update that is submitted now.
func (s *Standing) Answers() bool { return s.State == Following }

// Standing is how far the application is.
func (d *Deliverer) Standing() Standing {
	b := d.o.Records.app()
	s := Standing{State: b.state, Way: d.calls.way(), Ordinal: b.taken, Bytes: b.bytes, Missed: b.missed}
	if b.state != Following {
		s.Ordinal, s.MissedFrom = min(b.taken, b.until), b.until+1
	}
	if why := d.failure.Load(); why != nil {
		s.State, s.Why = Failed, *why
	} else if s.State == Following && d.calls.lost() {
		s.State = Waiting
	}
	return s
}

// Answered reports whether the application has dealt with every update up to an ordinal that this replica introduced, or never will. Other
// replicas' updates do not count: their clients have answers elsewhere, and an end need not wait for an application that is slow, or not
// there.
func (r *Records) Answered(executed uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := &r.backlog
	return r.last >= executed && (!b.follows() || b.taken >= b.own)
}

// Waiting is how many bytes of records the application has not taken and will be given as it takes them; 0 if it is
// behind. Records of earlier epochs are more than anybody waits with.
func (r *Records) Waiting() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch b := &r.backlog; {
	case !b.follows():
		return 0
	case b.early:
		return r.limit + b.bytes
	default:
		return b.bytes
	}
}

// AwaitInstalled waits until the application has no checkpoint left to install. It returns false if stop is closed
// first.
func (r *Records) AwaitInstalled(stop <-chan struct{}) bool {
	for {
		r.mu.Lock()
		b, change := r.backlog, r.change()
		r.mu.Unlock()
		if b.state == Failed || b.next == nil && !b.jumping {
			return true
		}
		select {
		case <-change:
		case <-stop:
			return false
		}
	}
}

// Held is how many bytes of records are held, for watchers and for the application.
func (r *Records) Held() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.bytes
}

// app is how far the application is.
func (r *Records) app() backlog {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.backlog
}
