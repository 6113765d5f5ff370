package outcome

import (
	"testing"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// TestStates plays the statements of r1, r2 and so on, about an update that was first sent after ordinal 10 of epoch 2.
func TestStates(t *testing.T) {
	mine, other := wire.Digest{1}, wire.Digest{2}
	type statement func(*Update, Group, group.ID)
	reply := func(payload wire.Digest, epoch uint32, ordinal uint64) statement {
		return func(u *Update, g Group, from group.ID) {
			r := clientwire.Reply{Epoch: epoch, Ordinal: ordinal, Payload: payload}
			u.Reply(g, Source{from, epoch, 10}, &r, wire.Digest{byte(ordinal)})
		}
	}
	refuse := func(why clientwire.Why, epoch uint32, before uint64) statement {
		return func(u *Update, g Group, from group.ID) {
			u.Refuse(g, Source{from, epoch, 10}, clientwire.Refused{Why: why, Before: before})
		}
	}
	twice := func(s statement) []statement { return []statement{s, s} }
	named, unnamed, unused := reply(mine, 2, 11), reply(wire.Digest{}, 2, 11), refuse(clientwire.Expired, 2, 11)
	for name, x := range map[string]struct {
		statements []statement
		want       State
	}{
		"result":                       {twice(named), Answered},
		"another payload":              {twice(reply(other, 2, 11)), Excluded},
		"equal payload, earlier":       {twice(reply(mine, 2, 10)), Excluded},
		"ordinal reused after a reset": {twice(reply(mine, 3, 1)), Answered},
		"false exclusion":              {[]statement{unused, named, named}, Answered},
		"one unnamed reply":            {[]statement{unnamed, named}, InFlight},
		"expired unused":               {twice(unused), Excluded},
		"expired, perhaps used":        {twice(refuse(clientwire.Expired, 2, 12)), Expired},
		"expired in a later epoch":     {twice(refuse(clientwire.Expired, 3, 1)), Expired},
		"false doubt":                  {[]statement{refuse(clientwire.Expired, 2, 0), unused, unused}, Excluded},
		"doubts first":                 {append(twice(refuse(clientwire.Expired, 2, 12)), unused, unused), Excluded},
		"evicted earlier":              {twice(refuse(clientwire.Duplicate, 2, 11)), Excluded},
		"evicted since":                {twice(refuse(clientwire.Duplicate, 2, 12)), Lost},
		"too far ahead":                {twice(refuse(clientwire.Unavailable, 2, 0)), Rejected},
		"different results":            {[]statement{named, reply(mine, 2, 12), reply(mine, 2, 13)}, Disputed},
	} {
		u, g := Update{Identity: Identity{mine, Position{2, 10}}}, Group{N: 4, F: 1}
		u.Send(1)
		for i, say := range x.statements {
			say(&u, g, group.FromIndex(i))
			say(&u, g, group.FromIndex(i)) // a replica counts once
		}
		if u.Settle(g); u.State() != x.want {
			t.Errorf("%s: state %d, want %d", name, u.State(), x.want)
		}
	}
}

func TestEqualRepliesDoNotAllocate(t *testing.T) {
	allocations := testing.AllocsPerRun(10, func() {
		var u Update
		for from := group.ID(1); from <= 2; from++ {
			u.Reply(Group{N: 4, F: 1}, Source{Replica: from}, &clientwire.Reply{}, wire.Digest{1})
		}
		if u.State() != Answered {
			t.Errorf("state %d after two equal replies", u.State())
		}
	})
	if allocations != 0 {
		t.Errorf("%v allocations", allocations)
	}
}
