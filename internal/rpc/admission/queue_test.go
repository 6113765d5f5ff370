package admission

import (
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
)

// rig is a running queue, and the Caller of all its entries.
type rig struct {
	*Queue
	t *testing.T

	lock               sync.Mutex
	verdict            func() Verdict
	submitted, refused []uint64
}

func (r *rig) Waits(waited time.Duration) bool { return waited < 5*time.Second }
func (r *rig) Check(b wire.Batch) bool         { return true }

func (r *rig) Submit(b wire.Batch) Verdict {
	r.lock.Lock()
	defer r.lock.Unlock()
	verdict := r.verdict()
	if verdict == Accepted {
		r.submitted = append(r.submitted, b[0].Seq)
	}
	return verdict
}

func (r *rig) Refuse(b wire.Batch, _ Reason) {
	r.lock.Lock()
	defer r.lock.Unlock()
	r.refused = append(r.refused, b[0].Seq)
}

func (r *rig) entry(client byte, seq uint64, size int) *Entry {
	return &Entry{Batch: wire.Batch{{Client: wire.ClientID{client}, Seq: seq, Payload: make([]byte, size)}}, Caller: r}
}

// want checks which numbers were submitted since the last call.
func (r *rig) want(submitted ...uint64) {
	r.t.Helper()
	synctest.Wait()
	r.lock.Lock()
	defer r.lock.Unlock()
	if !slices.Equal(r.submitted, submitted) {
		r.t.Errorf("submitted %v, want %v", r.submitted, submitted)
	}
	r.submitted = nil
}

// withFullWindow runs a test on a queue whose window client 0 has filled.
func withFullWindow(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{Queue: New(time.Second), t: t, verdict: func() Verdict { return Accepted }}
		go r.Run(t.Context().Done())
		r.Push(r.entry(0, 0, initialWindow.bytes))
		r.want(0)
		test(r)
	})
}

func TestLightCallersShareTheReserve(t *testing.T) {
	withFullWindow(t, func(r *rig) {
		for i := range 10 {
			r.Push(r.entry(byte(i), uint64(i), 1))
		}
		r.want(1, 2, 3, 4, 5, 6, 7, 8)
	})
}

// The client has nothing in flight here, and is owed a turn. Only its rate through all replicas decides.
func TestReserveDependsOnDemand(t *testing.T) {
	for _, c := range []struct {
		refused, elsewhere int // updates
		within             time.Duration
		light              bool
	}{
		{0, 5, time.Second, true},
		{0, 30, time.Second, false},
		{0, 30, 6 * time.Second, true},
		{30, 0, time.Second, false},
		{30, 0, 6 * time.Second, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			q := New(time.Second)
			fill(q, 1, 1+c.refused, 0)
			q.remove(func(*Entry) bool { return true })
			fill(q, 2, 100, 0)
			for range 100 {
				q.fair.pop()
			}
			q.inFlight = initialWindow
			<-time.After(c.within)
			e := new(rig).entry(1, 0, 0)
			e.Executed = c.elsewhere
			if q.Push(e); e.reserved != c.light {
				t.Errorf("%+v: uses the reserve: %v", c, e.reserved)
			}
		})
	}
}

func TestInternalUpdateIgnoresTheWindow(t *testing.T) {
	withFullWindow(t, func(r *rig) {
		for seq := range uint64(4) {
			r.Push(r.entry(0, seq+1, 1))
		}
		r.Expedite(r.entry(0, 5, 1), 4)
		r.want(1, 5)
		r.Close()
		if r.want(); !slices.Equal(r.refused, []uint64{2, 3, 4}) || r.Push(r.entry(0, 6, 1)) {
			r.t.Errorf("a closed queue has refused only %v", r.refused)
		}
	})
}

func TestEntryNearItsDeadlineGivesWay(t *testing.T) {
	withFullWindow(t, func(r *rig) {
		for seq, timeout := range []time.Duration{1100 * ms, time.Minute, 1100 * ms} {
			e := r.entry(0, uint64(seq), 1)
			e.Deadline = time.Now().Add(timeout)
			r.Push(e)
		}
		<-time.After(time.Second)
		r.Finish(1, Speed{})
		r.want(1, 2) // no other entry needs the place of the last
	})
}

func TestOverdueBatchClosesTheWindow(t *testing.T) {
	withFullWindow(t, func(r *rig) {
		r.Finish(1, Speed{})
		for seq := range uint64(3) {
			r.TrySubmit(r.entry(0, seq, 1).Batch, r.Submit)
			<-time.After(time.Second)
		}
		r.want(0, 1)
	})
}

// With random arrivals and verdicts, each lane keeps its order, each entry has one outcome, and nothing is left over.
func TestQueueAgainstCount(t *testing.T) {
	withFullWindow(t, func(r *rig) {
		const count, clients = 3000, 5
		rng, verdicts := rand.New(rand.NewPCG(1, 2)), rand.New(rand.NewPCG(3, 4))
		r.verdict = func() Verdict { return Later * Verdict(verdicts.IntN(10)/9) }
		for seq := range uint64(count + 1000) {
			if client := seq % clients; seq < count {
				r.Push(r.entry(byte(client), seq, rng.IntN(1+int(client)*5000)))
			}
			<-time.After(10 * ms)
			if synctest.Wait(); rng.IntN(150) == 0 {
				r.Finish(math.MaxUint64, Speed{})
			}
		}
		r.Finish(math.MaxUint64, Speed{})
		<-time.After(time.Minute)
		r.signal()
		synctest.Wait()
		var last [clients]uint64
		for _, seq := range r.submitted {
			if seq < last[seq%clients] {
				r.t.Fatalf("update %d follows %d", seq, last[seq%clients])
			}
			last[seq%clients] = seq
		}
		s := r.Status()
		if len(r.submitted)+len(r.refused) != count || int(s.Admitted+s.Refused) != count+1 || len(r.fair.lanes) != 0 ||
			r.inFlight != (load{}) || r.reserved != (load{}) || s.OverloadedS != 0 {
			r.t.Errorf("%d submitted, %d refused, %d lanes, %+v", len(r.submitted), len(r.refused), len(r.fair.lanes), s)
		}
	})
}

func fill(q *Queue, client byte, count, size int) {
	for range count {
		q.Push(new(rig).entry(client, 0, size))
	}
}

func TestFairInBytes(t *testing.T) {
	q, sizes := New(time.Second), []int{0, 100, 5000, 60_000}
	for i, size := range sizes {
		fill(q, byte(i), 2_000_000/(size+UpdateCost), size)
	}
	got := make([]int64, len(sizes))
	for range 8000 {
		e := q.fair.pop()
		if got[e.Batch[0].Client[0]] += e.cost(); slices.Max(got)-slices.Min(got) > 61_000 {
			t.Fatalf("bytes by client: %v", got)
		}
	}
}

func TestNewcomerIsNext(t *testing.T) {
	q := New(time.Second)
	fill(q, 1, 100, 10)
	for range 50 {
		q.fair.pop()
	}
	fill(q, 2, 1, 60_000)
	if first, second := q.fair.pop(), q.fair.pop(); first.Batch[0].Client[0] != 2 && second.Batch[0].Client[0] != 2 {
		t.Error("the newcomer waits for more than one update")
	}
}

// A round of many busy lanes can take longer than a client's update may wait.
func TestRefusedLaneKeepsItsTurn(t *testing.T) {
	q := New(time.Second)
	for client := range byte(32) {
		fill(q, client+1, 100, 0)
	}
	for range 10 {
		fill(q, 0, 1, 16<<10)
		for range 10 {
			if q.fair.pop().Batch[0].Client[0] == 0 {
				return
			}
		}
		q.remove(func(e *Entry) bool { return e.Batch[0].Client[0] == 0 })
	}
	t.Error("the client never gets its turn")
}

func TestLaneIsOverdueUntilOneAdmission(t *testing.T) {
	q := New(time.Second)
	fill(q, 1, 100, 0)
	fill(q, 0, 1, 0)
	light := q.fair.lanes[laneKey{}]
	check := func(when string, want bool) {
		t.Helper()
		if got := q.fair.popOverdue() != nil; got != want {
			t.Errorf("%s: overdue is %v, want %v", when, got, want)
		}
	}
	check("before its turn", false)
	q.remove(func(e *Entry) bool { return e.lane == light })
	for range 10 {
		q.fair.pop()
	}
	check("with an empty lane", false)
	fill(q, 0, 2, 0)
	check("after its turn has passed", true)
	check("after one admission", false)
}

// For each update of client 1 here, other replicas introduce three. Client 2 uses only this replica.
func TestServiceElsewhereIsCharged(t *testing.T) {
	q := New(time.Second)
	fill(q, 1, 10, 0)
	fill(q, 2, 100, 0)
	served := 0
	for range 100 {
		if q.fair.pop().Batch[0].Client[0] == 1 {
			e := new(rig).entry(1, 0, 0)
			e.Executed, served = 3, served+1
			q.Push(e)
		}
	}
	if served < 19 || served > 22 {
		t.Errorf("client 1 has had %d of 100 turns, want a fifth", served)
	}
}

func TestLargeUpdateDoesNotRepriceEarlierOnes(t *testing.T) {
	q := New(time.Second)
	fill(q, 1, 1, 0)
	q.fair.pop()
	fill(q, 2, 100, 0)
	large := new(rig).entry(1, 0, 64<<10)
	large.Executed = 1000
	q.Push(large)
	for range maxDebt + 1 {
		if q.fair.pop() == large {
			return
		}
	}
	t.Errorf("the update waits for more than %d others", maxDebt)
}

// Each entry fills the window.
func TestDrainKeepsTheWindow(t *testing.T) {
	for _, results := range []uint64{3, 4} {
		withFullWindow(t, func(r *rig) {
			for seq := range uint64(5) {
				e := r.entry(0, seq+1, initialWindow.bytes)
				e.Local = seq < 4
				r.Push(e)
			}
			done := r.Drain()
			if r.want(); !slices.Equal(r.refused, []uint64{5}) || r.Push(r.entry(0, 6, 1)) {
				r.t.Errorf("a draining queue has refused %v", r.refused)
			}
			for i := range results {
				<-time.After(1100 * ms)
				r.Finish(i+1, Speed{PerUpdate: time.Microsecond}) // another origin's updates are cheap
				r.want(i + 1)
			}
			if results == 4 {
				<-done
			}
			if refused := r.Close(); refused != (results < 4) {
				r.t.Errorf("updates were left after %d results: %v", results, refused)
			}
		})
	}
}

// This replica's updates take 100 ms each, so ten finish within the target.
func TestCheapUpdatesOfOthersDoNotOpenTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{Queue: New(time.Second), t: t, verdict: func() Verdict { return Accepted }}
		r.Connect(&fakeReplica{share: 5000}, Assured{})
		go r.Run(t.Context().Done())
		for round := range 8 {
			for range 200 {
				r.Push(r.entry(0, 0, 1))
			}
			<-time.After(sweepInterval)
			synctest.Wait()
			s := r.Status()
			if round > 2 && s.InFlight != maxGrowth*10 {
				t.Errorf("%d updates are in flight in round %d", s.InFlight, round)
			}
			<-time.After(time.Duration(s.InFlight)*100*ms - sweepInterval)
			r.Finish(s.Admitted, Speed{})
		}
	})
}
