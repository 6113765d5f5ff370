package node

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/sys/figures"
	"github.com/primebft/prime/internal/sys/health"
)

// overloadedAfter is the length of an overload, in seconds, from which it is reported.
const overloadedAfter = 5

// Assess is the one rule for a replica's health. The status, the probes, the watchdog, events, metrics and the report
// to operators all use its result. It does not read s.Health.
func Assess(s *Status) monitor.Health {
	h := s.Work.Assess()
	word, _, _ := strings.Cut(s.State, ":")
	if c := StateCondition(word); c != monitor.OK {
		h.Add(c, "the replica's state is %s", s.State)
	}
	h.Live = h.Live && word != StateCrashed && word != StateClosed
	if s.Excluded != "" {
		h.Add(monitor.Unhealthy, "the other replicas exclude this one: %s", s.Excluded)
	}
	if s.Connected < s.Ages.Quorum {
		h.Add(monitor.Stalled, "no quorum: connected to %d replicas, itself included, and needs %d", s.Connected,
			s.Ages.Quorum)
	} else if Voting(s) < s.Ages.Quorum {
		h.Add(monitor.Stalled, "no quorum: %d replicas vote, itself included, and it needs %d; check %s (connected, "+
			"but not voting)", Voting(s), s.Ages.Quorum, strings.Join(figures.Replicas(s.NonVotingPeers), " "))
	}
	if !s.Installed {
		h.Add(monitor.Busy, "view %d is being installed", s.View)
	}
	if behind := max(s.CatchUp.Target, s.Executed) - s.Executed; behind > uint64(s.Ages.BehindOrdinals) {
		h.Add(monitor.Unavailable, "%d ordinals behind the other replicas", behind)
	}
	if s.Application.BacklogBytes > s.Ages.DeliverBytes {
		h.Add(monitor.Busy, "the application is behind by %d bytes of records, and updates are refused above %d",
			s.Application.BacklogBytes, s.Ages.DeliverBytes)
	}
	for _, t := range s.Troubles {
		switch t.Name {
		case health.ClassicState:
			h.Add(monitor.Unavailable, "%s", t.Text)
		case health.Restart:
			h.Add(monitor.Unhealthy, "%s", t.Text)
		case health.EpochEnd:
			h.Add(monitor.Stalled, "%s", t.Text)
		}
	}
	h.MayFail = mayFail(s, h.Condition)
	return h
}

// Voting counts the replicas that would vote on an update now, including this one.
func Voting(s *Status) int { return s.Connected - len(s.NonVotingPeers) }

// StateCondition returns the condition that a state, without its details, implies.
func StateCondition(word string) monitor.Condition {
	switch word {
	case StateRunning:
		return monitor.OK
	case StateCutOff:
		return monitor.Stalled
	case StateCrashed, StateApplicationFailed, StateWaiting:
		return monitor.Unhealthy
	}
	return monitor.Unavailable
}

// mayFail counts the available replicas beyond a quorum. A peer that is unavailable or proven faulty may still vote, so
// it affects only this figure.
func mayFail(s *Status, own monitor.Condition) int {
	spare := Voting(s) - s.Ages.Quorum
	for _, p := range s.Peers {
		votes := p.Connected && !slices.Contains(s.NonVotingPeers, p.ID)
		if votes && (slices.Contains(s.Blacklist, p.ID) || slices.Contains(s.UnavailablePeers, p.ID)) {
			spare--
		}
	}
	if own.Down() {
		spare--
	} else if own == monitor.Stalled {
		spare = min(spare, 0)
	}
	return max(spare, -1)
}

// CheckApplication returns why the application takes no records until an operator helps it; nil if it does.
func (n *Node) CheckApplication() error {
	switch a := n.deliver.Standing(); {
	case a.Detached:
		return errors.New("the application's process is not connected; start it")
	case a.Why != "":
		return errors.New(a.Why)
	}
	return nil
}

// Work returns the ages of unfinished work. It never blocks.
func (n *Node) Work() monitor.Work {
	a := n.deliver.Standing()
	w := n.monitor.Work(&a)
	w.EpochEnd = EpochEnd(n.loop.published.votes.Load())
	if w.EpochEnd == "" && a.Detached && n.Ending().Cut != 0 {
		w.EpochEnd = "the epoch has its last ordinal, but the application's process is not connected; start it"
	}
	if since := n.checkpoints.WritingSince(); !since.IsZero() {
		w.CheckpointS = time.Since(since).Seconds()
	}
	return w
}
