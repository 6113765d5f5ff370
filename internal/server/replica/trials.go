package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/rpc/operator"
)

// Any holder of a signed change can request votes for it without end, and so can a Byzantine replica for one new key
// after another. Trials therefore run one at a time, in the order of their requests, and a verdict stands for a pause.

const (
	// mostTried is how many changes are remembered in an epoch.
	mostTried = 64
	// A verdict stands for trialRest times the work that it took, and for at least trialPause.
	trialRest  = 10
	trialPause = operator.RereadPause
	// refusalShown is how long the status shows a refusal if no other trial follows.
	refusalShown = 15 * time.Minute
)

var (
	errTrying = fmt.Errorf("%w: it is first trying the change, which includes writing its state to disk",
		operator.ErrLater)
	errEpochEnding = errors.New("it is stopping, or leaving its epoch")
)

// trials schedules the trials of one epoch, and keeps their findings.
type trials struct {
	queue    chan *trial // has a place for every subject
	restored chan error  // see tryRestore; only the goroutine of run uses it

	building sync.Mutex
	built    map[[32]byte]error // see of

	mu        sync.Mutex
	latest    map[subject]*trial
	tried     uint64                        // see membership.TrialVerdict
	unreached []operator.Digest             // likewise
	guests    map[operator.Digest]time.Time // of all trials that have passed, with the deadlines of their changes
	refusal   error                         // of the last change that was tried
	expires   time.Time                     // see refusalShown
}

func newTrials() *trials {
	return &trials{queue: make(chan *trial, 2*mostTried), latest: map[subject]*trial{},
		guests: map[operator.Digest]time.Time{}}
}

// subject is what one verdict covers: a change by operators, or all key rotations of one replica.
type subject struct {
	change  [32]byte
	replica int
}

func subjectOf(d *reconfig.Document) subject {
	if r := d.Change.Renewal; r != nil {
		return subject{replica: r.Replica}
	}
	return subject{change: d.Digest()}
}

// trial is one run. Its other fields are set before done is closed.
type trial struct {
	change  *reconfig.Document
	done    chan struct{}
	verdict error
	until   time.Time // end of the pause; zero before done is closed, and guarded by trials.mu
}

// of returns the verdict of a check that depends only on the change and the process, so that it runs once.
func (t *trials) of(change [32]byte, try func() error) error {
	t.building.Lock()
	defer t.building.Unlock()
	verdict, tried := t.built[change]
	if tried {
		return verdict
	}
	if t.built == nil || len(t.built) >= mostTried {
		t.built = map[[32]byte]error{}
	}
	verdict = try()
	t.built[change] = verdict
	return verdict
}

// run carries out the trials until ctx ends.
func (t *trials) run(ctx context.Context, try func(context.Context, *reconfig.Document) (time.Duration, error)) {
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-t.queue:
			begun := time.Now()
			waited, err := try(ctx, r.change)
			if ctx.Err() != nil {
				err = errEpochEnding
			}
			t.setRefusal(err)
			t.mu.Lock()
			r.change, r.verdict = nil, err
			r.until = time.Now().Add(max(trialPause, trialRest*(time.Since(begun)-waited)))
			t.mu.Unlock()
			close(r.done)
		}
	}
}

// publish shows the findings of a trial to the peers. until is the deadline of its change.
func (t *trials) publish(v membership.TrialVerdict, until time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if v.Dialed {
		t.unreached = v.Unreached
	}
	if v.Passed {
		t.tried = v.Tried
	}
	for _, key := range v.Guests {
		t.guests[key] = until
	}
}

// findings returns Report.Tried and Report.Unreached.
func (t *trials) findings() (tried uint64, unreached []operator.Digest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.tried, t.unreached
}

// guest returns until when the key of a new member may read the state.
func (t *trials) guest(key operator.Digest) (until time.Time, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	until, ok = t.guests[key]
	return until, ok
}

// current returns the trial whose verdict applies to a change, and requests one if there is none. It returns nil if too
// many changes are being tried. until is zero if the trial has not ended.
func (t *trials) current(d *reconfig.Document) (r *trial, until time.Time) {
	of, now := subjectOf(d), time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.latest, func(_ subject, r *trial) bool { return !r.until.IsZero() && !now.Before(r.until) })
	if r := t.latest[of]; r != nil {
		return r, r.until
	}
	if of.replica == 0 && len(t.latest) >= mostTried { // the other half of the queue is for the replicas
		return nil, until
	}
	r = &trial{change: d, done: make(chan struct{})}
	t.latest[of] = r
	t.queue <- r
	return r, until
}

// await returns the verdict on a change, or errTrying after wait. An error of failed voids an earlier success.
// An earlier failure is tried again if its pause ends soon, because the request may follow a remedy.
func (t *trials) await(d *reconfig.Document, wait time.Duration, stop <-chan struct{}, failed func() error) error {
	for timeout := time.After(wait); ; {
		r, until := t.current(d)
		if r == nil {
			return errTrying
		}
		if until.IsZero() {
			select {
			case <-r.done:
				return r.verdict
			case <-timeout:
				return errTrying
			case <-stop:
				return errEpochEnding
			}
		}
		err := r.verdict
		if err == nil {
			err = failed()
		}
		left := time.Until(until)
		switch {
		case err == nil:
			return nil
		case left > time.Minute:
			return fmt.Errorf("%w (it repeats its trial in %d min at most, or after a restart)", err, left/time.Minute+1)
		case left > wait/2:
			return fmt.Errorf("%w (it repeats its trial in %d s at most)", err, left/time.Second+1)
		}
		select {
		case <-time.After(left):
		case <-timeout:
			return err
		case <-stop:
			return errEpochEnding
		}
	}
}

// note records a refusal of the operators' change for the status, and returns it. It ignores nil.
func (t *trials) note(d *reconfig.Document, refusal error) error {
	if refusal != nil && d.Change.Renewal == nil && d.Change.Survivors == nil {
		t.setRefusal(refusal)
	}
	return refusal
}

func (t *trials) setRefusal(refusal error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.refusal, t.expires = refusal, time.Now().Add(refusalShown)
}

// lastRefusal returns why the last change was refused, if that was recent.
func (t *trials) lastRefusal() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Now().After(t.expires) {
		return nil
	}
	return t.refusal
}
