package operator_test

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
)

type ledgerMember struct {
	member
	ledger succession.Ledger
}

func (m *ledgerMember) Rosters() *succession.Ledger { return &m.ledger }

// The chain has the largest rosters, and needs two answers.
func TestRosterRequests(t *testing.T) {
	t.Parallel()
	const last = 500
	key := func(epoch uint32) ed25519.PrivateKey { return gatewaytest.Key(fmt.Sprint(epoch)) }
	roster := func(epoch uint32) succession.Roster {
		return succession.Roster{Epoch: epoch, Kind: succession.Ordinary,
			Keys: slices.Repeat([]ed25519.PublicKey{key(epoch).Public().(ed25519.PublicKey)}, 64)}
	}
	m := &ledgerMember{member: member{state: operator.State{Epoch: last}}}
	for epoch := uint32(1); epoch < last; epoch++ {
		m.ledger.Enter(roster(epoch), roster(epoch+1), key(epoch))
	}
	c, ctx := mustDial(t, serve(t, m)), t.Context()
	for to, want := range map[uint32]int{0: last - 1, 1: 0, 7: 6} {
		if chain, err := c.Rosters(ctx, roster(1), to); err != nil || len(chain) != want {
			t.Errorf("to epoch %d: %d rosters, error %v", to, len(chain), err)
		}
	}
	if got, err := c.StoredRosters(ctx, 2, succession.Window+1, nil); err != nil || len(got) != succession.Window {
		t.Errorf("%d rosters, error %v", len(got), err)
	}
	for _, epochs := range [][2]uint32{{1, succession.Window + 1}, {3, 2}, {0, math.MaxUint32}} {
		if _, err := c.StoredRosters(ctx, epochs[0], epochs[1], nil); err == nil {
			t.Errorf("epochs %v are served", epochs)
		}
	}
	if _, err := c.StoredRosters(ctx, 1, 2, m.ledger.Range(2, 3)); err == nil {
		t.Error("two offers are accepted")
	}
	if _, err := mustDial(t, serve(t, &member{})).Rosters(ctx, roster(1), 0); !errors.Is(err, operator.ErrOlder) {
		t.Errorf("a replica without rosters: %v", err)
	}
	forger := new(ledgerMember)
	forger.ledger.Enter(roster(1), roster(2), key(1))
	forger.ledger.Range(2, 2)[0].Signatures[0].Value[0]++
	if _, err := mustDial(t, serve(t, forger)).Rosters(ctx, roster(1), 2); err == nil {
		t.Error("a forged chain is returned")
	}
}
