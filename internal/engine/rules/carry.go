package rules

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/session"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/build"
)

// Epoch is what the form of a state depends on.
type Epoch struct {
	Number uint32
	Rules  int // by number; 0 is 1
	Group  group.Group
	Limits core.Limits
}

// EpochOf is that of a configuration.
func EpochOf(c config.Cluster) (Epoch, error) {
	g, err := c.Group()
	return Epoch{Number: c.Epoch, Rules: c.Rules, Group: g,
		Limits: core.Limits{Sessions: c.Limits.Sessions, SessionWindow: c.Limits.SessionWindow}}, err
}

// Carry makes of the state after the last ordinal of an epoch the one with which the next epoch begins, because of a
// change. The ordinals, their time and the sessions of clients go on; the requests of replicas are counted anew.
func Carry(s *effect.State, from, to Epoch, change [32]byte) (*effect.State, error) {
	sessions, err := carrySessions(s, from, to)
	if err != nil {
		return nil, err
	}
	n := to.Group.N()
	return &effect.State{
		Ordinal: s.Ordinal, Time: s.Time, Vector: make(wire.Vector, n), Transfers: make([]int64, n),
		Chain:  sha256.Sum256(append(append([]byte("prime: the next epoch, version 1\x00"), change[:]...), s.Chain[:]...)),
		Begins: to.Number, Change: change, Sessions: sessions,
	}, nil
}

// CanCarry returns an error if this build lacks the code with which Carry reads a state of a protocol version.
func CanCarry(from int) error {
	if build.Minimal && from <= config.ReleaseRules {
		return build.Missing("starting from a checkpoint of protocol version 1")
	}
	return nil
}

// ErrSessions says that the next epoch cannot take over the sessions of clients.
var ErrSessions = errors.New("client sessions cannot be carried over")

// carrySessions converts the sessions for the next epoch. That epoch's version decides about feature.SessionAging,
// because the replicas that compute its first state run under it.
func carrySessions(s *effect.State, from, to Epoch) ([]byte, error) {
	limits := to.Limits.SessionLimits(to.Group.N())
	old, next := max(from.Rules, 1), max(to.Rules, 1)
	switch {
	case next < old:
		return nil, fmt.Errorf("%w: from rules %d to %d, which keep less session state", ErrSessions, old, next)
	case old == 1 && next == 1:
		if from.Limits.Sessions != to.Limits.Sessions || from.Limits.SessionWindow != to.Limits.SessionWindow {
			return nil, fmt.Errorf("%w: limits.sessions and limits.session_window cannot change under rules 1; change to "+
				"rules %d as well", ErrSessions, Newest)
		}
		return s.Sessions, nil
	case old == 1:
		floor, clients, err := release1Sessions(s.Sessions, from.Limits.SessionWindow)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrSessions, err)
		}
		if !feature.SessionAging.In(next) {
			return session.Remember(floor, clients, limits, s.Time).AppendState(nil), nil
		}
		return session.RememberRecent(floor, clients, limits, s.Time).AppendState(nil), nil
	}
	table, err := session.Parse(s.Sessions, from.Limits.SessionLimits(from.Group.N()))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSessions, err)
	}
	if !feature.SessionAging.In(next) {
		return table.Carry(limits).AppendState(nil), nil
	}
	return table.CarryRecent(limits, s.Time).AppendState(nil), nil
}
