package order

import (
	"slices"
	"testing"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// A certificate can arrive before its view is installed. The votes follow at installation, even after execution.
func TestInstallSendsLateVotes(t *testing.T) {
	t.Parallel()
	g := group.MustNew(1, 0)
	s := New(1, Config{Self: 3, Group: g, OrdinalWindow: 4, Ahead: 8, InFlight: 8, LateVotes: true})
	var out effect.Output
	for o := uint64(1); o <= 2; o++ {
		proposal := signed(2, &wire.PrePrepare{View: 2, Ordinal: o, Rows: rowsOf(g, 0)})
		commit := signed(1, &wire.Commit{Vote: s.voteFor(proposal)})
		s.ordered(s.slots.Make(o), proposal, []*wire.Envelope{commit}, &out)
	}
	s.accept()
	s.MarkExecuted()
	if len(out.Sends) != 0 {
		t.Fatalf("sent %+v before the view was installed", out.Sends)
	}
	s.Install(1, &wire.Window{Resolution: wire.Resolution{View: 2, Start: 1}}, &out)
	var prepared, committed []uint64
	for _, send := range out.Sends {
		switch m := send.Msg.(type) {
		case *wire.Prepare:
			prepared = append(prepared, m.Ordinal)
		case *wire.Commit:
			committed = append(committed, m.Ordinal)
		}
	}
	if want := []uint64{1, 2}; !slices.Equal(prepared, want) || !slices.Equal(committed, want) {
		t.Errorf("prepared %v and committed %v, want %v for both", prepared, committed, want)
	}
}
