package service

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/running/invocation"
	"github.com/primebft/prime/internal/sys/figures"
)

// copyState says how the copy of follow relates to the cluster. Scripts depend on the values.
type copyState string

const (
	stateCurrent   copyState = "current"   // it has passed a barrier
	stateComparing copyState = "comparing" // likewise, but -once waits for the comparison with a checkpoint
	stateBehind    copyState = "behind"    // a quorum has answered, and it is catching up
	stateNoQuorum  copyState = "no-quorum"
	stateLocked    copyState = "locked"
)

// repeatEvery is the time between two lines about a copy that is current, or that cannot make progress.
const repeatEvery = 10 * time.Second

// copyStatus is one report of follow, and its JSON form.
type copyStatus struct {
	Database string    `json:"database"`
	State    copyState `json:"state"`
	Reason   string    `json:"reason,omitzero"` // why it is not current
	Ordinal  uint64    `json:"ordinal"`
	// Known is an ordinal that f+1 replicas have confirmed.
	Known uint64 `json:"known_ordinal"`
	// Verified is the last checkpoint that this run has loaded, or found equal to the copy, or 0.
	Verified uint64 `json:"verified_ordinal"`
	// Lag is the time since the last barrier began. It is absent before the first one of this run has passed.
	Lag      *float64 `json:"lag_seconds,omitzero"`
	Warnings []string `json:"warnings,omitzero"`

	confirming, replicas int
	onlyLoaded           bool // the copy need not have been compared with the checkpoint Verified
}

func describe(f follow.Status, state copyState) copyStatus {
	s := copyStatus{State: state, Ordinal: f.Applied, Known: max(f.Known, f.Applied), Verified: f.Verified,
		replicas: len(f.Cluster.Replicas)}
	if g, err := f.Cluster.Group(); err == nil {
		s.confirming = g.OneCorrect()
	}
	if f.Database != nil {
		for _, w := range f.Database.Warnings {
			s.Warnings = append(s.Warnings, w.Text)
		}
	}
	switch {
	case state == stateComparing:
		s.Reason = "comparing it with a checkpoint"
	case state == stateNoQuorum:
		s.Reason = "too few replicas answer"
		for _, r := range f.Replicas {
			if !r.Connected {
				s.Reason += fmt.Sprintf("; r%d: %s", r.ID, figures.Printable(r.Why))
			}
		}
	case state == stateBehind && f.Fetched < f.Blocks:
		s.Reason = fmt.Sprintf("fetching a checkpoint, %d of %d blocks", f.Fetched, f.Blocks)
	case state == stateBehind && f.Applied == 0:
		s.Reason = "loading the state"
	case state == stateBehind:
		s.Reason = fmt.Sprintf("catching up, at ordinal %d of at least %d", s.Ordinal, s.Known)
	}
	return s
}

func (s copyStatus) String() string {
	text := fmt.Sprintf("%s is at ordinal %d, confirmed by %d of %d replicas", s.Database, s.Ordinal, s.confirming,
		s.replicas)
	switch {
	case s.State == stateCurrent && s.onlyLoaded:
		text += fmt.Sprint("; loaded from checkpoint ", s.Verified)
	case s.State == stateCurrent && s.Verified > 0:
		text += fmt.Sprint("; equal to checkpoint ", s.Verified)
	case s.State == stateCurrent:
		text += "; not yet compared with a checkpoint"
	case s.State == stateComparing:
		text = fmt.Sprintf("%s is at ordinal %d; %s", s.Database, s.Ordinal, s.Reason)
	case s.Lag == nil:
		text = fmt.Sprintf("%s is not current yet: %s", s.Database, s.Reason)
	default:
		text = fmt.Sprintf("%s lags by up to %.0f s: %s", s.Database, *s.Lag, s.Reason)
	}
	for _, w := range s.Warnings {
		text += "; warning: " + w
	}
	return text
}

// statusPrinter prints the reports of follow. One goroutine uses it, but any may call line.
type statusPrinter struct {
	on        *invocation.Invocation
	asJSON    bool
	currentAt time.Time // when the last barrier that has passed began; zero before the first

	last      atomic.Pointer[string] // of all reports
	printed   copyState
	text      string // of the last report that was printed
	printedAt time.Time
}

// print prints a report, unless that would be repetitive. Without -json, only a current copy is a result, and the other
// reports go to standard error.
func (p *statusPrinter) print(database string, s copyStatus) (err error) {
	s.Database = database
	if !p.currentAt.IsZero() {
		s.Lag = new(time.Since(p.currentAt).Round(time.Millisecond).Seconds())
	}
	text := s.String()
	p.last.Store(&text)
	progressing := s.State == stateBehind || s.State == stateComparing
	unchanged := s.State == stateCurrent && text == p.text
	if s.State == p.printed && !progressing && (unchanged || time.Since(p.printedAt) < repeatEvery) {
		return nil
	}
	p.printed, p.text, p.printedAt = s.State, text, time.Now()
	switch {
	case p.asJSON:
		err = p.on.PrintLine(s)
	case s.State == stateCurrent:
		_, err = fmt.Fprintln(p.on.Out, text)
	default:
		_, err = fmt.Fprintln(p.on.Err, text)
	}
	return err
}

// line returns the last report, for systemd.
func (p *statusPrinter) line() string {
	if text := p.last.Load(); text != nil {
		return *text
	}
	return "starting"
}
