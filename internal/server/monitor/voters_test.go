package monitor

import (
	"testing"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestVoters: r1 hears the same messages of r2 each second, and the next proposal needs ordinal 100.
func TestVoters(t *testing.T) {
	t.Parallel()
	current, behind := &wire.Status{Executed: 100}, &wire.Status{Executed: 99}
	pong := &wire.Pong{Dest: 1}
	for name, test := range map[string]struct {
		messages []wire.Message
		by       group.ID
		want     bool
	}{
		"answers pings":           {[]wire.Message{current, pong}, 2, true},
		"commits":                 {[]wire.Message{behind, &wire.Commit{}}, 2, true},
		"sends nothing":           {nil, 2, false},
		"answers no ping":         {[]wire.Message{current}, 2, false},
		"answers another replica": {[]wire.Message{current, &wire.Pong{Dest: 3}}, 2, false},
		"is beyond the window":    {[]wire.Message{behind, pong}, 2, false},
		"is replayed by another":  {[]wire.Message{current, pong}, 3, false},
	} {
		var m Monitor
		m.opts.Config.Node.ID = 1
		for range 12 {
			for _, message := range test.messages {
				m.Heard([]*wire.Envelope{{Header: wire.Header{Sender: 2}, Msg: message}}, []group.ID{test.by})
			}
			m.voters.sample(100, 0)
		}
		if got := m.Voters(); got.Has(2) != test.want || got.Has(3) {
			t.Errorf("r2 %s: the voters are %v", name, got)
		}
	}
}

func TestCongestionIsNoFaultOfPeers(t *testing.T) {
	t.Parallel()
	var m Monitor
	m.Heard([]*wire.Envelope{{Header: wire.Header{Sender: 2}, Msg: &wire.Commit{}}}, []group.ID{2})
	for range 60 {
		m.voters.sample(0, 0)
	}
	if !m.Voters().Has(2) {
		t.Error("r2 stopped counting while the node took no messages")
	}
	for range 10 {
		m.Heard(nil, nil)
		m.voters.sample(0, 0)
	}
	if m.Voters().Has(2) {
		t.Error("r2 counts after ten seconds of silence")
	}
}
