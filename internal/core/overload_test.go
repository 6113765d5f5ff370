package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/jobs"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// saturated is a cluster of real cores in virtual time, whose clients sign and always have more to submit. Each replica
// verifies a fixed number of updates per tick, as package sign does: origins in turn, every request once, and none that
// is certified. All other messages take one tick.
type saturated struct {
	now      clock.Instant
	replicas []*verifying
	network  []addressed // arrives at the next tick
	number   uint64      // of the last submitted update
	executed int         // updates, at r2
	copies   int         // requests that were sent to a replica again
	sent     map[sentTo]bool

	perTick      int                    // updates that each replica is given at once
	voteDelay    time.Duration          // a sender's votes and STATUSes arrive in bursts, this far apart
	lost         func(a addressed) bool // nil: nothing is lost
	certificates int                    // that were sent
	outlines     int                    // requests that begin a catch-up
}

type addressed struct {
	to  int
	in  core.Input
	due clock.Instant // it does not arrive before then
}

type sentTo struct {
	to     int
	digest wire.Digest
}

// verifying is a replica and the requests that wait for its verifier.
type verifying struct {
	core     *core.Replica
	worker   *jobs.Worker
	speed    int                 // verifications per tick
	queues   [][]core.Input      // by origin
	turn     int                 // in queues
	verified map[wire.Digest]int // updates of each request that need no more verification
	longest  int                 // the most updates that have waited to be verified
}

const saturatedTick = 2 * time.Millisecond

func newSaturated(t *testing.T, speeds ...int) *saturated {
	return newSaturatedWith(t, config.Local(), speeds...)
}

func newSaturatedWith(t *testing.T, node config.Node, speeds ...int) *saturated {
	n, c := len(speeds), &saturated{sent: map[sentTo]bool{}, perTick: 1000}
	cluster := config.Cluster{F: (n - 1) / 3, Epoch: 1, Rules: config.NewestRules, Auth: config.AuthClient,
		Limits: config.DefaultLimits()}
	shared, err := host.NewShared(cluster)
	if err != nil {
		t.Fatal(err)
	}
	for i, speed := range speeds {
		node.ID = i + 1
		local := host.LocalOf(node, cluster)
		local.Wall, local.Seed[0] = int64(1000*time.Hour), byte(i)
		v := &verifying{speed: speed, queues: make([][]core.Input, n), verified: map[wire.Digest]int{}}
		if v.core, err = core.New(shared.CoreConfig(local)); err != nil {
			t.Fatal(err)
		}
		v.worker, _ = jobs.New(local.Self, shared.Group(), shared.Wire(), func(*wire.Envelope) error { return nil })
		c.replicas = append(c.replicas, v)
	}
	return c
}

// run lets virtual time pass.
func (c *saturated) run(d time.Duration) {
	for end := c.now.Add(d); c.now < end; {
		c.now = c.now.Add(saturatedTick)
		arrived := c.network
		c.network = nil
		for _, a := range arrived {
			if a.due > c.now {
				c.network = append(c.network, a)
			} else if c.lost == nil || !c.lost(a) {
				c.step(a.to, a.in)
			}
		}
		for i, v := range c.replicas {
			if waiting, _ := v.core.Pending(); waiting < 2000 {
				c.submit(i, c.perTick)
			}
			c.verify(i)
			if v.core.Deadline() <= c.now {
				c.step(i, core.Tick)
			}
		}
	}
}

func (c *saturated) submit(i, count int) {
	updates := make([]wire.Update, count)
	for k := range updates {
		c.number++
		updates[k] = wire.Update{Client: wire.ClientID{1, byte(i)}, Seq: c.number, Sig: wire.Signature{1}}
	}
	c.step(i, core.Input{Submit: updates})
}

// requestOf is the request that an input brings; nil if it brings none.
func requestOf(in core.Input) *wire.Envelope {
	if in.Done != nil {
		return in.Done.Joined
	}
	if in.Message.Kind == wire.KindPreorderRequest {
		return in.Message
	}
	return nil
}

// unverified is how many updates of the request of an input are left to verify.
func (v *verifying) unverified(in core.Input) int {
	e := requestOf(in)
	return len(e.Msg.(*wire.PreorderRequest).Updates) - v.verified[e.Digest]
}

// verify does one tick of a replica's verification.
func (c *saturated) verify(i int) {
	v, waiting := c.replicas[i], 0
	for left, idle := v.speed, 0; left > 0 && idle < len(v.queues); idle++ {
		v.turn = (v.turn + 1) % len(v.queues)
		q := &v.queues[v.turn]
		for len(*q) > 0 && v.unverified((*q)[0]) <= 0 {
			c.network, *q = append(c.network, addressed{to: i, in: (*q)[0]}), (*q)[1:]
		}
		if len(*q) > 0 {
			v.verified[requestOf((*q)[0]).Digest]++
			left, idle = left-1, -1
		}
	}
	for _, in := range slices.Concat(v.queues...) {
		waiting += max(0, v.unverified(in))
	}
	v.longest = max(v.longest, waiting)
}

// bring puts an input on its way to a replica.
func (c *saturated) bring(to int, in core.Input) {
	if e := requestOf(in); e != nil && e.Sender.Index() != to {
		q := &c.replicas[to].queues[e.Sender.Index()]
		*q = append(*q, in)
		return
	}
	a := addressed{to: to, in: in}
	if e := in.Message; e != nil && e.Sender.Index() != to {
		switch e.Kind {
		case wire.KindPrepare, wire.KindCommit, wire.KindStatus:
			period := max(1, clock.Instant(c.voteDelay))
			phase := period * clock.Instant(e.Sender) / clock.Instant(len(c.replicas))
			a.due = c.now - (c.now+phase)%period + period
		case wire.KindCertificate:
			c.certificates++
		case wire.KindOutlineAsk:
			c.outlines++
		}
	}
	c.network = append(c.network, a)
}

func (c *saturated) step(i int, in core.Input) {
	var out effect.Output
	v := c.replicas[i]
	v.core.Step(c.now, in, &out)
	for _, d := range out.Deliver {
		if i == 1 {
			c.executed += len(d.Updates)
		}
	}
	for _, p := range out.Certified {
		v.verified[p.Digest] = 1 << 30
	}
	for _, job := range out.Jobs {
		done := v.worker.Do(job)
		c.bring(i, core.Input{Done: &done})
	}
	for _, s := range out.Sends {
		e := s.Signed
		if e == nil {
			e = wire.NewEnvelope(wire.Header{Sender: group.FromIndex(i), Epoch: 1, Incarnation: 1}, s.Msg)
			e.Finish(wire.Proof{Count: 1})
		}
		for id := range s.To.All() {
			if key := (sentTo{id.Index(), e.Digest}); e.Kind == wire.KindPreorderRequest {
				if c.sent[key] {
					c.copies++
				}
				c.sent[key] = true
			}
			c.bring(id.Index(), core.Input{Message: e})
		}
	}
}

// TestOverloadDoesNotFeedItself: with more signed updates than the replicas can verify, and once the windows have
// adapted, the cluster executes what its fastest quorum can verify, no request is sent twice, no replica has a second
// of verification waiting, and the leader stays.
func TestOverloadDoesNotFeedItself(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	const measured = 4 * time.Second
	for name, speeds := range map[string][]int{
		"four replicas":  {4, 4, 4, 4},
		"seven replicas": {3, 3, 3, 3, 3, 3, 3},
		"a slow leader":  {2, 4, 4, 4},
	} {
		c := newSaturated(t, speeds...)
		c.run(3 * time.Second)
		c.executed, c.copies = 0, 0
		for _, v := range c.replicas {
			v.longest = 0
		}
		c.run(measured)
		n, perSecond := len(speeds), speeds[1]*int(time.Second/saturatedTick)
		capacity := perSecond * int(measured/time.Second) * n / (n - 1) // own updates are verified before
		t.Logf("%s: %d updates of %d, %d copies", name, c.executed, capacity, c.copies)
		if c.executed < capacity*8/10 || c.copies > 0 {
			t.Errorf("%s: %d updates are executed of %d possible, and %d requests are sent again", name, c.executed,
				capacity, c.copies)
		}
		for i, v := range c.replicas {
			if view := v.core.Status().View; view != 1 || v.longest > perSecond {
				t.Errorf("%s: r%d is in view %d, and had %d updates to verify", name, i+1, view, v.longest)
			}
		}
	}
}

// TestQueuedVotesAreNotTakenForLost: while votes wait in queues for several Fetch intervals, replicas send each other
// almost no commit certificates. A replica that really loses its votes still keeps up.
//
//make:test-slow
func TestQueuedVotesAreNotTakenForLost(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	c := newSaturated(t, 8, 8, 8, 8)
	c.perTick, c.voteDelay = 1, 200*time.Millisecond
	executed := func(i int) uint64 { return c.replicas[i].core.Status().Executed }
	c.run(2 * time.Second)
	before := executed(0)
	c.certificates = 0
	c.run(4 * time.Second)
	if ordinals := int(executed(0) - before); ordinals < 10 || c.certificates > ordinals/10 {
		t.Errorf("%d certificates are sent for %d ordinals", c.certificates, ordinals)
	}
	c.lost = func(a addressed) bool {
		e := a.in.Message
		return a.to == 3 && e != nil && e.Kind == wire.KindCommit && e.Sender <= 2
	}
	c.voteDelay = 20 * time.Millisecond
	c.run(3 * time.Second)
	for range 20 {
		want := executed(0)
		if c.run(200 * time.Millisecond); executed(3) < want {
			t.Fatalf("without a quorum of COMMITs, r4 is more than 200 ms behind: at ordinal %d of %d", executed(3), want)
		}
	}
}

// TestQueuedVotesStartNoCatchUp: peers send no certificates while votes are probably queued, so a replica that waits
// for such votes must not conclude that its peers cannot help, and fetch whole ordinals instead.
//
//make:test-slow
func TestQueuedVotesStartNoCatchUp(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	c := newSaturated(t, 8, 8, 8, 8)
	c.perTick, c.voteDelay = 1, 200*time.Millisecond
	delayed := map[*wire.Envelope]bool{}
	c.lost = func(a addressed) bool { // r4 gets the COMMITs of r1 and r2 later still
		e := a.in.Message
		if a.to != 3 || e == nil || e.Kind != wire.KindCommit || e.Sender > 2 || delayed[e] {
			return false
		}
		delayed[e], a.due = true, c.now.Add(200*time.Millisecond)
		c.network = append(c.network, a)
		return true
	}
	c.run(3 * time.Second)
	before := c.replicas[0].core.Status().Executed
	c.outlines = 0
	c.run(4 * time.Second)
	if ordinals := c.replicas[0].core.Status().Executed - before; ordinals < 10 || c.outlines > 0 {
		t.Errorf("%d OUTLINE-ASKs are sent for %d ordinals", c.outlines, ordinals)
	}
}

// A replica whose votes and certificates wait in its queues keeps sending STATUS. Each peer answers with a certificate
// once per retransmission interval, and not once per STATUS. Certificates that are really lost are sent again.
func TestLaggingReplicaGetsEachCertificateOnce(t *testing.T) {
	t.Parallel()
	type certificate struct {
		from    group.ID
		ordinal uint64
	}
	c := newSaturated(t, 8, 8, 8, 8)
	c.perTick = 1
	last, repeated, interval := map[certificate]clock.Instant{}, 0, config.Local().Timing.Retransmit
	c.run(time.Second)
	c.lost = func(a addressed) bool {
		e := a.in.Message
		if a.to != 3 || e == nil {
			return false
		}
		if m, ok := e.Msg.(*wire.Certificate); ok {
			key := certificate{e.Sender, wire.OrdinalOf(m)}
			if before, sent := last[key]; sent {
				if repeated++; c.now.Sub(before) < interval {
					t.Fatalf("%s repeats the certificate of ordinal %d after %v", key.from, key.ordinal, c.now.Sub(before))
				}
			}
			last[key] = c.now
		}
		return e.Kind == wire.KindCertificate || e.Kind == wire.KindCommit || e.Kind == wire.KindOutline
	}
	c.run(20 * time.Millisecond)
	c.perTick = 0
	if c.run(10 * interval); repeated == 0 {
		t.Error("no lost certificate is sent again")
	}
}

// A correct leader may hold an offer while it waits for those of other origins. The origin allows for that, or it
// would leave the fast path under load.
func TestOriginAllowsForTheLeadersWait(t *testing.T) {
	t.Parallel()
	c := newSaturated(t, 8, 8, 8, 8)
	c.perTick = 0
	for range 50 {
		c.submit(1, 1)
		c.run(40 * time.Millisecond)
	}
	c.lost = func(a addressed) bool { return a.to == 0 && requestOf(a.in) != nil }
	c.submit(1, 1)
	start, copies := c.now, len(c.sent)
	for len(c.sent) == copies && c.now.Sub(start) < time.Second {
		c.run(saturatedTick)
	}
	const ordinal = 2 * saturatedTick
	want := c.replicas[1].core.Status().Judgement.Usual + 2*ordinal
	if got := c.now.Sub(start); got < want || got > want+2*saturatedTick {
		t.Errorf("the offer is released after %v, want %v", got, want)
	}
}
