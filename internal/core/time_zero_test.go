package core_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
)

// transferPointsAtTimeZero has leader r1 inline its request seq, with ten transfer points, in a proposal without rows
// and CLOCKs, so that ordered time stays 0. It returns how many of them take effect at r3.
func (c *claim) transferPointsAtTimeZero(ordinal, seq uint64) int {
	c.t.Helper()
	m := c.proposal(1, ordinal)
	m.Base = slices.Clone(c.machines[2].State().Vector)
	request := &wire.PreorderRequest{Seq: seq, Updates: make([]wire.Update, 10), NotBefore: math.MinInt64}
	m.Offers = []*wire.Envelope{c.sign(1, request)}
	c.log.Reset()
	c.commit(c.tell(1, m), 1, 2, 4)
	if s := c.machines[2].State(); s.Ordinal != ordinal || s.Time != 0 || s.Vector[0].Seq != seq {
		c.t.Fatalf("r3 is at ordinal %d, time %d, request %d; want %d, 0, %d", s.Ordinal, s.Time, s.Vector[0].Seq,
			ordinal, seq)
	}
	return strings.Count(delivered(c.log.String(), "r3"), "transfer-point")
}

// TestTransferPointsBeforeTimeBegins: from rules 6 on, one transfer point of an origin takes effect while ordered time
// is 0. Under earlier rules all do, and the state does not record them, as in release 3.
func TestTransferPointsBeforeTimeBegins(t *testing.T) {
	t.Parallel()
	for _, want := range []struct {
		rules, first, second int
		stored               int64
	}{{4, 10, 10, 0}, {5, 10, 10, 0}, {6, 1, 0, 1}, {feature.Newest, 1, 0, 1}} {
		c := newClaim(t, fmt.Sprint("group f=1 rules=", want.rules), "drop")
		got := want
		got.first, got.second = c.transferPointsAtTimeZero(1, 1), c.transferPointsAtTimeZero(2, 2)
		if got.stored = c.machines[2].State().Transfers[0]; got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

// TestTransferLimitAtTimeZeroIsRestored: a replica that continues from an image or a checkpoint knows of a transfer
// point at time 0. A new epoch resets the interval, and has the same limit.
func TestTransferLimitAtTimeZeroIsRestored(t *testing.T) {
	t.Parallel()
	start := func() *claim { return newClaim(t, "group f=1", "drop") }
	install := func(s *effect.State) *claim {
		parsed, err := effect.ParseState(s.Append(nil), 4)
		if err != nil {
			t.Fatal(err)
		}
		c := start()
		c.step(3, core.Input{Restored: parsed})
		return c
	}
	c := start()
	c.transferPointsAtTimeZero(1, 1)
	state := c.machines[2].State()

	c.reload()
	if n := c.transferPointsAtTimeZero(2, 2); n != 0 {
		t.Errorf("%d more transfer points take effect after a start from an image", n)
	}
	if n := install(state).transferPointsAtTimeZero(2, 2); n != 0 {
		t.Errorf("%d more transfer points take effect after a checkpoint is installed", n)
	}
	for from := 5; from <= 6; from++ {
		old := rules.Epoch{Number: 1, Rules: from, Group: c.group, Limits: c.configs[2].Limits}
		next := rules.Epoch{Number: 2, Rules: 6, Group: c.group, Limits: old.Limits}
		first, err := rules.Carry(state, old, next, [32]byte{1})
		if err != nil {
			t.Fatal(err)
		}
		c := install(first)
		if a, b := c.transferPointsAtTimeZero(2, 1), c.transferPointsAtTimeZero(3, 2); a != 1 || b != 0 {
			t.Errorf("%d and then %d transfer points take effect in the epoch after rules %d, want 1 and 0", a, b, from)
		}
	}
}
