package core_test

import (
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// A view change waits until a quorum has executed what the reports claim. If only one correct replica has executed
// those ordinals, catch-up cannot deliver them, so that replica answers the first STATUS of the view change with
// certificates, however far behind the sender is. Outside a view change, it leaves such a peer to catch-up.
func TestViewChangeHelpsPeerThatIsFarBehind(t *testing.T) {
	t.Parallel()
	const executed, behind = 80, agedWindow/4 + 8
	a := newAged(t, executed)
	certificates := func(from group.ID, view uint64, help bool) (count int) {
		a.hear(a.sign(from, &wire.Status{View: view, Installed: 1, Executed: executed - behind, Oldest: 1, Help: help,
			Preorders: a.base, Held: a.base}))
		for _, s := range a.out.Sends {
			if _, ok := s.Msg.(*wire.Certificate); ok && s.To == group.SetOf(from) {
				count++
			}
		}
		return count
	}
	for _, from := range []group.ID{1, 2} {
		if got := certificates(from, 1, true); got != 0 {
			t.Errorf("%s gets %d certificates outside a view change, want none", from, got)
		}
	}
	for _, id := range []group.ID{1, 2, 4} {
		a.hear(a.sign(id, &wire.NewLeader{View: 2}))
	}
	for from, help := range map[group.ID]bool{4: true, 2: false} { // r2 is catching up, and asks for no help
		if got := certificates(from, 2, help); got != behind {
			t.Errorf("%s gets %d certificates for its first STATUS of the view change, want %d", from, got, behind)
		}
		if got := certificates(from, 2, help); got != 0 {
			t.Errorf("%s gets %d certificates for a STATUS that it repeats at once, want none", from, got)
		}
	}
}

// changeView makes all replicas enter view 2.
func (c *claim) changeView() {
	for _, id := range []group.ID{1, 2, 4} {
		c.inject(id, c.group.All(), &wire.NewLeader{View: 2})
	}
}

// wantInstalled checks that the correct replicas r1 to r3 have installed view 2.
func (c *claim) wantInstalled() {
	c.t.Helper()
	for i, r := range c.machines[:3] {
		if r.InstalledView() != 2 {
			c.t.Errorf("r%d has not installed view 2", i+1)
		}
	}
}

// r4 is Byzantine. It sends its REPLAY-COMMIT only to r3, which installs the view before it has committed itself.
func TestSelectiveWindowDoesNotStallViewChange(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1", "drop type=STATUS", "drop type=REPLAY-PREPARE to=r3",
		"drop type=REPLAY-COMMIT from=r4 to=(r1,r2)")
	c.changeView()
	c.do("advance 15ms")
	c.wantInstalled()
}

// r4 is Byzantine, and reports an ordinal that only it has executed. It shows the certificate to r1 and r2 after they
// have answered r3's STATUS, and does not vote for the REPLAY, which names its report.
func TestLateCertificateDoesNotStallViewChange(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1", "drop type=REPORT from=r3", "drop type=(PRE-PREPARE,PREPARE,COMMIT)",
		"drop type=(CERTIFICATE,REPLAY-PREPARE,REPLAY-COMMIT,WINDOW) from=r4")
	certificate := core.Input{Message: c.sign(3, c.commitCertificate(1, 1))}
	c.step(4, certificate)
	c.changeView()
	c.do("advance 8ms")
	c.step(1, certificate)
	c.step(2, certificate)
	c.do("advance 10ms")
	c.wantInstalled()
}
