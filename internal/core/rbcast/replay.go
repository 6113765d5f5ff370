package rbcast

import (
	"slices"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// What this replica said in an earlier life is taken as it was; false: what that rests on is not here.

// ReportSent says that this replica sent its own report.
func (s *State) ReportSent(m *wire.Report) bool {
	if m.View == s.view {
		s.own = m
	}
	return m.View <= s.view
}

// EchoSent says that this replica sent ECHO.
func (s *State) EchoSent(m *wire.Receipt) bool {
	if m.View != s.view {
		return m.View < s.view
	}
	i := &s.instances[m.Origin.Index()]
	i.echo, i.echoOf = true, m.Report
	return slices.ContainsFunc(i.held, func(e *wire.Envelope) bool { return e.Digest == m.Report })
}

// ReadySent says that this replica sent READY.
func (s *State) ReadySent(m *wire.Receipt) bool {
	if m.View != s.view {
		return m.View < s.view
	}
	i := &s.instances[m.Origin.Index()]
	i.ready = true
	if !i.agreed {
		i.readyOf = m.Report
	}
	return i.tally(m.Report).speaks(s.group)
}

// speaks reports whether READY may be sent for a digest.
func (t *tally) speaks(g group.Group) bool {
	return t.echo.Len() >= g.Quorum() || t.ready.Len() >= g.OneCorrect()
}

// Reconsider sends ECHO and READY wherever they are due and this replica has not sent them: an earlier version of the
// program may have decided otherwise.
func (s *State) Reconsider(out *effect.Output) {
	for k := range s.instances {
		i, origin := &s.instances[k], group.FromIndex(k)
		s.echo(i, origin, out)
		for at := range i.tallies {
			s.step(i, origin, &i.tallies[at], out)
		}
	}
}
