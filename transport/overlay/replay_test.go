package overlay

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/transport"
)

// end is one of two replicas, r1 and r2, in virtual time. The path between them has no loss and no delay.
type end struct {
	*Transport
	other *partner
	got   int // frames that were delivered
}

// endOptions are the options of r1 or r2.
func endOptions(self, rules int) Options {
	return Options{Self: self, Key: replicaKey(self), Rules: rules, Nodes: []Attachment{{}}, BudgetBytes: 1 << 20,
		Peers:    map[int]ed25519.PublicKey{3 - self: public(replicaKey(3 - self))},
		MaxFrame: func(transport.Class) int { return 1 << 16 }}
}

func newEnd(t testing.TB, o Options) *end {
	t.Helper()
	tr, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	tr.nodes[0].up = true
	tr.nodes[0].see(group.SetOf(group.ID(3 - o.Self)))
	return &end{Transport: tr, other: tr.partners[3-o.Self]}
}

// say returns the packets that leave now.
func (e *end) say(t testing.TB, now clock.Instant) (packets [][]byte) {
	t.Helper()
	e.report(now)
	for e.batch(now, transport.Bounded) {
	}
	in := frame.NewReader(bytes.NewReader(e.nodes[0].out), MaxPacket+tellHeader)
	e.nodes[0].out = nil
	for {
		_, body, err := in.Next()
		if err != nil {
			return packets
		}
		m, err := readSend(group.ID(e.o.Self), body)
		if err != nil {
			t.Fatal(err)
		}
		packets = append(packets, m.Bytes)
	}
}

// hear receives packets, and consumes their frames as deliverLoop does.
func (e *end) hear(now clock.Instant, packets ...[]byte) {
	for _, b := range packets {
		e.receive(now, e.other.id, b)
	}
	p, f := e.other, &e.other.in[transport.Bounded-1]
	for _, frame := range f.waiting {
		e.got, f.held, p.owing = e.got+1, f.held-len(frame), p.owing+len(frame)
	}
	f.waiting = nil
}

// dialogue is two replicas, and the reports that a compromised node has recorded.
type dialogue struct {
	t       testing.TB
	rules   int
	r1, r2  *end
	now     clock.Instant
	reports [2][][]byte   // of r1 and of r2, oldest first
	after   func(to *end) // is called when a replica has received a report
}

func newDialogue(t testing.TB, rules int) *dialogue {
	return &dialogue{t: t, rules: rules, r1: newEnd(t, endOptions(1, rules)), r2: newEnd(t, endOptions(2, rules)),
		now: clock.Instant(time.Hour)}
}

// inBothFormats runs a test without and with sequence numbers in reports.
func inBothFormats(t *testing.T, test func(t *testing.T, d *dialogue)) {
	for _, rules := range []int{feature.SequencedReports.Since() - 1, feature.SequencedReports.Since()} {
		t.Run(fmt.Sprint("rules ", rules), func(t *testing.T) { test(t, newDialogue(t, rules)) })
	}
}

// step lets each replica send once, and advances the clock.
func (d *dialogue) step() {
	ends := [2]*end{d.r1, d.r2}
	for i, from := range ends {
		for _, b := range from.say(d.t, d.now) {
			if ends[1-i].hear(d.now, b); (header{kind: b[0]}).hasFrames() {
				continue
			}
			if d.reports[i] = append(d.reports[i], b); d.after != nil {
				d.after(ends[1-i])
			}
		}
	}
	d.now = d.now.Add(greetEvery)
}

// talk lets r2 send r1 a frame in each step, and returns how many it sent and how many arrived.
func (d *dialogue) talk(duration time.Duration) (sent, got int) {
	before, frame := d.r1.got, make([]byte, 2000)
	for until := d.now.Add(duration); d.now < until; sent++ {
		d.r2.other.queue.Push(d.now, transport.Frame{Class: transport.Bounded, Source: 2, Bytes: frame})
		d.step()
	}
	return sent, d.r1.got - before
}

func (d *dialogue) connected() bool {
	return d.r1.other.connected(d.now) && d.r2.other.connected(d.now)
}

// connect steps until both replicas are connected, which must take at most limit.
func (d *dialogue) connect(limit time.Duration) {
	d.t.Helper()
	for until := d.now.Add(limit); !d.connected() || d.r2.other.life != d.r1.life; d.step() {
		if d.now > until {
			d.t.Fatalf("the replicas are not connected after %v", limit)
		}
	}
}

// expectNoLoss checks that all frames of the next ten seconds arrive.
func (d *dialogue) expectNoLoss() {
	d.t.Helper()
	if sent, got := d.talk(10 * time.Second); got != sent || !d.connected() {
		d.t.Errorf("%d of %d frames arrived; connected: %v", got, sent, d.connected())
	}
}

// TestReplayedReportDoesNotCutLink: after each report, a node replays an earlier one: the first, or one of any age up
// to that at which its challenge has expired.
func TestReplayedReportDoesNotCutLink(t *testing.T) {
	t.Parallel()
	inBothFormats(t, func(t *testing.T, d *dialogue) {
		d.connect(time.Second)
		d.expectNoLoss()
		first := d.reports[0][0]
		d.after = func(*end) { d.r2.hear(d.now, first) }
		d.expectNoLoss()
		for _, age := range []int{1, 4, 8, 16} {
			one, two := d.reports[0][len(d.reports[0])-age], d.reports[1][len(d.reports[1])-age]
			d.after = func(*end) {
				answer := d.r2.other.answer
				d.r2.hear(d.now, one)
				d.r1.hear(d.now, two)
				if d.r2.other.answer != answer {
					t.Fatalf("a replayed report of age %d has changed the challenge that r2 answers", age)
				}
			}
			d.expectNoLoss()
		}
	})
}

// TestLateReportFromEarlierRun: r1 restarts, at once or after a minute. Then all reports of its earlier run arrive at
// r2 again, of which the last ones answer challenges that are still valid.
func TestLateReportFromEarlierRun(t *testing.T) {
	t.Parallel()
	inBothFormats(t, func(t *testing.T, d *dialogue) {
		for _, down := range []time.Duration{0, time.Minute} {
			d.connect(time.Second)
			d.expectNoLoss()
			old := d.reports[0]
			d.now, d.r1 = d.now.Add(down), newEnd(t, endOptions(1, d.rules))
			d.connect(3 * busyEvery)
			for range 2 {
				d.r2.hear(d.now, old...)
				d.expectNoLoss()
			}
		}
	})
}

// TestRestartDuringHandshake: r1 restarts just after r2 has accepted its previous run.
func TestRestartDuringHandshake(t *testing.T) {
	t.Parallel()
	inBothFormats(t, func(t *testing.T, d *dialogue) {
		for range 3 {
			d.r1 = newEnd(t, endOptions(1, d.rules))
			d.connect(3 * busyEvery)
		}
		d.expectNoLoss()
	})
}

// TestReplayDoesNotBlockHandshake: while two replicas connect, a node follows each report with old ones, in both
// directions. Each step succeeds with a probability of at least 1/5, so the limit is never reached by chance.
func TestReplayDoesNotBlockHandshake(t *testing.T) {
	t.Parallel()
	inBothFormats(t, func(t *testing.T, d *dialogue) {
		d.talk(10 * time.Second)
		old := d.reports
		d.r1, d.r2 = newEnd(t, endOptions(1, d.rules)), newEnd(t, endOptions(2, d.rules))
		d.after = func(to *end) { to.hear(d.now, old[2-to.o.Self][:4]...) }
		d.connect(time.Minute)
		d.expectNoLoss()
	})
}

// TestReplayedReportIsIgnored: with sequence numbers, even the newest report has no effect a second time. It does not
// keep a crashed replica connected.
func TestReplayedReportIsIgnored(t *testing.T) {
	t.Parallel()
	d := newDialogue(t, feature.SequencedReports.Since())
	d.talk(3 * time.Second)
	d.now = d.now.Add(silence)
	d.r2.other.news = false
	if d.r2.hear(d.now, d.reports[0]...); d.r2.other.connected(d.now) || d.r2.other.news {
		t.Errorf("connected: %v, a reply is due: %v", d.r2.other.connected(d.now), d.r2.other.news)
	}
}

// TestReportsAreIdempotent: without sequence numbers, a copy of a recent report neither declares frames in flight lost
// nor brings back a backlog that is gone.
func TestReportsAreIdempotent(t *testing.T) {
	t.Parallel()
	now, in := clock.Instant(time.Hour), inflow{highest: 40}
	for range 2 {
		in.settle(now, 100)
	}
	if in.highest != 40 {
		t.Errorf("frames up to %d count as arrived or lost, want 40", in.highest)
	}
	if in.settle(now.Add(busyEvery), 100); in.highest != 100 {
		t.Errorf("a period later, frames up to %d count as arrived or lost, want 100", in.highest)
	}
	out := outflow{sent: 10}
	reports := []report{{0, 10, 9, window}, {0, 10, 10, window}, {0, 10, 10, 0}}
	for _, i := range []int{0, 1, 2, 1, 0} {
		out.settle(now, &reports[i])
	}
	if !out.room() || out.arrived != 10 {
		t.Errorf("%d bytes wait at the peer and %d frames have arrived, want 0 and 10", out.held, out.arrived)
	}
}

// TestReportFormatFollowsRules: the rules alone select the format, and the other format is refused.
func TestReportFormatFollowsRules(t *testing.T) {
	t.Parallel()
	for rules, want := range map[int]struct{ kind, size int }{0: {2, 180}, 5: {2, 180}, 6: {3, 188}} {
		b := newEnd(t, endOptions(1, rules)).say(t, 0)[0]
		if int(b[0]) != want.kind || len(b) != want.size {
			t.Errorf("rules %d: kind %d with %d bytes, want %v", rules, b[0], len(b), want)
		}
		for _, other := range []int{5, 6} {
			r2 := newEnd(t, endOptions(2, other))
			if r2.hear(0, b); (r2.other.refused == 0) != ((rules == 6) == (other == 6)) {
				t.Errorf("a report of rules %d under rules %d: %d refused", rules, other, r2.other.refused)
			}
		}
	}
}

// TestTagsBindClusterID: the same two keys share another secret under another ClusterID.
func TestTagsBindClusterID(t *testing.T) {
	t.Parallel()
	o := endOptions(2, feature.SequencedReports.Since())
	o.ClusterID[31] = 1
	r2 := newEnd(t, o)
	if r2.hear(0, newEnd(t, endOptions(1, feature.SequencedReports.Since())).say(t, 0)...); r2.other.refused != 1 {
		t.Errorf("%d packets were refused, want 1", r2.other.refused)
	}
}

// TestReorderedReports: a report with the previous challenge arrives for the first time after one with the current
// challenge. The link goes on without a pause.
func TestReorderedReports(t *testing.T) {
	t.Parallel()
	inBothFormats(t, func(t *testing.T, d *dialogue) {
		d.connect(time.Second)
		d.now = d.now.Add(idleEvery)
		late := d.r1.say(t, d.now)
		d.now = d.now.Add(idleEvery)
		d.r2.hear(d.now, d.r1.say(t, d.now)...)
		d.r2.hear(d.now, late...)
		d.expectNoLoss()
	})
}
