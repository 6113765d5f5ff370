package host

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/storage"
)

// commitTime is what every commit of a quartet takes.
const commitTime = 50 * time.Millisecond

// quartet is four durable replicas on a network that takes no time.
type quartet struct {
	hosts    [4]*Host
	written  [4]clock.Instant // when the commit under way ends; 0: there is none
	now      clock.Instant
	commits  int
	executed clock.Instant // when r2 last executed something
}

func newQuartet(t *testing.T, number int) *quartet {
	t.Helper()
	r, err := rules.Of(number)
	if err != nil {
		t.Fatal(err)
	}
	q := &quartet{now: 1}
	for i := range q.hosts {
		cfg := newHostEvery(t, group.MustNew(1, 0), number, 0, 0).cfg
		cfg.Rules, cfg.Core.Self, cfg.Header.Sender = r, group.FromIndex(i), group.FromIndex(i)
		cfg.Core.Timing.Fetch, cfg.Core.Timing.Retransmit = time.Second, 10*time.Second
		cfg.Core.Timing.Suspect = core.Suspect{KLat: 2500, Delta: time.Second, Floor: time.Second, Ping: 10 * time.Second,
			Check: time.Second, Window: time.Minute}
		if q.hosts[i], err = assemble(cfg); err != nil {
			t.Fatal(err)
		}
	}
	return q
}

// flush does what a replica asks for, and what follows at the others.
func (q *quartet) flush(i int) {
	h := q.hosts[i]
	out := h.Flush(q.now)
	if out.Write != nil {
		q.written[i] = q.now.Add(commitTime)
		q.commits++
	}
	if i == 1 && len(out.Deliver) > 0 {
		q.executed = q.now
	}
	var reached group.Set
	for _, s := range slices.Clone(out.Sends) {
		env := s.Signed
		if env == nil {
			env = signedBy(group.FromIndex(i), s.Msg)
		}
		for to := range s.To.All() {
			if reached = reached.With(to); to.Index() == i {
				h.Own(q.now, env, s.Msg)
			} else {
				q.hosts[to.Index()].Hear(q.now, env, group.FromIndex(i))
			}
		}
	}
	for to := range reached.All() {
		q.flush(to.Index())
	}
}

// run lets time pass, a millisecond after the other.
func (q *quartet) run(d time.Duration) {
	for until := q.now.Add(d); q.now < until; q.now = q.now.Add(time.Millisecond) {
		for i, h := range q.hosts {
			if q.written[i] != 0 && q.written[i] <= q.now {
				q.written[i] = 0
				h.Written(q.now, storage.Extent{}, nil)
			}
			h.Wake(q.now)
			q.flush(i)
		}
	}
}

// TestWaitsForTheDisk: an update of a replica that does not lead waits for six commits one after the other, for four
// where proposals name offers, and for two where they and PREPAREs leave early. All replicas together then commit
// nine times for it: five times on its way, and once each for the summary that follows.
func TestWaitsForTheDisk(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ rules, waits, commits int }{{3, 6, 17}, {4, 4, 13}, {5, 2, 9}} {
		q := newQuartet(t, c.rules)
		q.run(900 * time.Millisecond)
		began, before := q.now, q.commits
		update := wire.Update{Client: wire.ClientID{1}, Seq: uint64(time.Hour / time.Microsecond), Payload: []byte("open")}
		q.hosts[1].Step(q.now, core.Input{Submit: []wire.Update{update}})
		q.run(time.Second)
		if waits := int(q.executed.Sub(began) / commitTime); waits != c.waits || q.commits-before != c.commits {
			t.Errorf("rules %d: %d waits and %d commits; want %d and %d", c.rules, waits, q.commits-before, c.waits,
				c.commits)
		}
	}
}
