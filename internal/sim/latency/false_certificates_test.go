package latency

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/attack/shape"
	"github.com/primebft/prime/internal/sim/cluster"
)

// A Byzantine origin fills its requests with payloads that look like reconfiguration certificates, at less than half of
// its rates. Each would cost every replica a signature verification if all of them counted. The origin withholds its
// requests from r3, which has one core where its peers have two, and later withholds its votes.
//
// The simulator does not meter these verifications, so the test does. It charges only r3, which favours the cluster.
func TestFalseCertificatesStayWithinTheBound(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, name := range []string{"ordinary payloads", "false certificates"} {
		t.Run(name, func(t *testing.T) {
			strategy, err := shape.Parse("request,time=33ms,count=64,until=4s drop,kinds=PO-REQUEST,peers=3 " +
				"drop,kinds=PO-ACK+PO-SUMMARY+PREPARE+COMMIT,from=4s")
			if err != nil {
				t.Fatal(err)
			}
			p := newPlan(3, 5*time.Second) // lan, n = 4, r4 is Byzantine
			p.secure = false               // the cost of client signatures would hide that of the certificates
			r, err := p.newRun(Options{Seed: 3, Strategy: strategy})
			if err != nil {
				t.Fatal(err)
			}
			r.plan.slow = 3
			d := reconfig.Decision{Epoch: r.epoch.Cluster.Epoch + 1, Until: reconfig.Forever,
				Votes: []reconfig.Vote{{Replica: 1}, {Replica: 2}, {Replica: 3}}}
			d.Votes[0].Signature[63] = 0xff // fails at once in real time, which keeps the test short
			payload := d.Payload()
			if name == "ordinary payloads" {
				payload[0]++
			}
			count := min(r.epoch.Wire.RequestUpdates, r.epoch.Wire.RequestBytes/len(payload))
			updates := slices.Repeat([]wire.Update{{Client: wire.ClientID{0xff}, Seq: 1, Payload: payload}}, count)

			verified := 0
			r.At(0, func() {
				bad, slow := r.replicas[3], r.replicas[2]
				seat := shape.Seat{Core: bad.core(), Config: r.epoch.Shared.CoreConfig(bad.Settings),
					Correct: r.plan.correct(), Rand: cluster.Stream(3, replicaStream)}
				seat.Sign = func(m wire.Message) *wire.Envelope {
					if request, ok := m.(*wire.PreorderRequest); ok {
						request.Updates = slices.Clone(updates)
						if _, err := r.epoch.Wire.Decode(bad.Sign([]effect.Send{{Msg: m}})[0].Raw); err != nil {
							request.Updates = updates[:1] // the simulator would not notice that
						}
					}
					return bad.Sign([]effect.Send{{Msg: m}})[0]
				}
				bad.Host.Wrap(func(core.Machine) core.Machine { return shape.New(seat, strategy) })
				slow.Setup.Verifier.Examine(func(u *wire.Update) int {
					u.Verdict = wire.Unverified // simulated replicas share their messages, and real ones do not
					n := slow.Setup.Shared.Ballot().Examine(u)
					verified += n
					slow.CPU.Charge(time.Duration(n) * slow.CPU.Costs.Verify)
					return n
				})
			})
			r.simulate(t.Context())
			t.Logf("%d payloads per request; r3 verified %d votes; longest wait %v, bound %v, %d view changes", count,
				verified, rounded(r.report.Longest), rounded(r.report.Bound), r.report.Views)
			if r.report.Violation != "" {
				t.Error(r.report.Violation)
			}
		})
	}
}
