package latency

import (
	"crypto/ed25519"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/attack/shape"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// A Byzantine replica repeats an offer that is beyond the window and full of false reconfiguration certificates. Its
// peer verifies none of them and drops the offer. That must not make the peer's next start much slower.
func TestDroppedOffersDoNotSlowTheReplay(t *testing.T) {
	const total = 8 << 20
	cpu := func() time.Duration {
		var u syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
		return time.Duration(u.Utime.Nano())
	}
	replay := func(certificates bool) (took time.Duration) {
		p := newPlan(13, 4*time.Second) // wan, n = 4, a restart
		p.secure = false                // like the cluster that replaces it below
		r, err := p.newRun(Options{Seed: 13, Strategy: shape.Strategy{}})
		if err != nil {
			t.Fatal(err)
		}
		// The simulator's keys need not be points of the curve, and a verification would then end early.
		c, keys := driver.NewCluster(r.plan.group, config.NewestRules, r.epoch.Cluster.Limits, true)
		if r.epoch.Setup, err = driver.NewSetup(c, r.epoch.Scale, kernel.Checksum{}, nil); err != nil {
			t.Fatal(err)
		}
		r.keys = keys
		o := &r.plan.outage
		o.from, o.until = r.Now.Add(2*time.Second), r.Now.Add(3*time.Second)
		r.checker = newChecker(r)
		payload := reconfig.Decision{Epoch: c.Epoch + 1, Until: reconfig.Forever, Votes: []reconfig.Vote{
			{Replica: 1, Signature: [64]byte(ed25519.Sign(keys[3], nil))}, {Replica: 2}, {Replica: 3}}}.Payload()
		if !certificates {
			payload[0]++
		}
		r.At(1, func() {
			bad := r.replicas[3]
			junk := bad.Sign([]effect.Send{{Msg: &wire.PreorderRequest{Seq: 1 << 30, NotBefore: 1,
				Updates: slices.Repeat([]wire.Update{{Client: wire.ClientID{0xff}, Seq: 1, Payload: payload}}, 200)}}})[0]
			if _, err := r.epoch.Wire.Decode(junk.Raw); err != nil {
				return
			}
			for range total / len(junk.Raw) {
				r.Network.Send(bad.Replica, r.Machines[o.replica.Index()], wire.Bounded, junk)
			}
		})
		r.At(o.until-1, func() { took = cpu() })
		r.At(o.until+1, func() { took = cpu() - took })
		if r.simulate(t.Context()); r.report.Violation != "" {
			t.Error(r.report.Violation)
		}
		return took
	}
	plain, forged := replay(false), replay(true)
	t.Logf("CPU time of a start after %d MiB: %v with ordinary payloads, %v with false certificates",
		total>>20, plain, forged)
	if forged > 3*plain+200*time.Millisecond {
		t.Error("the start verifies signatures in messages that the replica has dropped")
	}
}
