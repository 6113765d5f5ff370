package e2e

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/attack"
)

// history is what clients have seen. Each round has keys of its own, so it is judged alone.
type history struct {
	t      *testing.T
	begun  time.Time
	rounds int

	mu       sync.Mutex
	open     []porcupine.Operation // of this round
	told     map[int64]string      // changes that clients know of, by revision
	answered int
	failed   map[string]int // by error
}

func (h *history) prefix() string { return fmt.Sprintf("round%d/", h.rounds) }

// do notes one operation.
func (h *history) do(ctx context.Context, who int, kv clientv3.KV, r request, options ...clientv3.OpOption) answer {
	call := time.Since(h.begun)
	a, err := r.send(ctx, kv, options...)
	o := porcupine.Operation{ClientId: who, Input: r, Output: a, Call: int64(call), Return: int64(time.Since(h.begun))}
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil {
		o.Return = math.MaxInt64
		h.failed[err.Error()[:min(len(err.Error()), 72)]]++
	} else {
		h.answered++
	}
	if err == nil || r.kind != get {
		h.open = append(h.open, o)
	}
	if change := r.change(a); change != "" {
		if other, taken := h.told[a.revision]; taken {
			h.t.Errorf("revision %d is that of %s and of %s", a.revision, other, change)
		}
		h.told[a.revision] = change
	}
	return a
}

// judge ends a round, and says whether it was linearizable.
func (h *history) judge() porcupine.CheckResult {
	verdict := porcupine.CheckOperationsTimeout(model, h.open, testcluster.Patience)
	if verdict != porcupine.Ok && len(h.open) > 10 {
		for _, o := range h.open {
			h.t.Logf("%+v", o)
		}
	}
	h.open = nil
	h.rounds++
	return verdict
}

// round lets every client have some answers. When the first one has half of them, something happens.
func (h *history) round(clients []*clientv3.Client, name string, happens func(context.Context) error) {
	const each = 24
	ctx, cancel := context.WithTimeout(h.t.Context(), testcluster.Patience)
	defer cancel()
	var all sync.WaitGroup
	var happened error
	half := sync.OnceFunc(func() { all.Go(func() { happened = happens(ctx) }) })
	for who, client := range clients {
		all.Go(func() {
			var seen values
			for sent, answered := 0, 0; answered < each && ctx.Err() == nil; sent++ {
				if who == 0 && answered == each/2 {
					half()
				}
				r := draw(h.prefix(), fmt.Sprintf("%d.%d.%d", h.rounds, who, sent), seen)
				if a := h.do(ctx, who, client, r); !a.unknown {
					seen, answered = a.saw, answered+1
				}
			}
		})
	}
	all.Wait()
	if err := errors.Join(happened, ctx.Err()); err != nil {
		h.t.Fatalf("%s: %v; errors so far: %v", name, err, h.failed)
	}
	if verdict := h.judge(); verdict != porcupine.Ok {
		h.t.Fatalf("%s: the history is %s", name, verdict)
	}
}

// trouble is something that happens, and what ends it.
type trouble struct {
	name       string
	begin, end func(context.Context) error
}

// troubles are those of one replica and one front.
func troubles(c *testcluster.Cluster, id int, f *testcluster.Front) []trouble {
	r := c.Replica(id)
	return []trouble{
		{"kill of " + r.Name(), func(context.Context) error { return r.Kill() }, r.Again},
		{"partition of " + r.Name(), func(ctx context.Context) error { return c.Partition(ctx, id) },
			func(ctx context.Context) error { return c.Heal(ctx, id) }},
		{"restarts of " + f.Name(), func(ctx context.Context) error { return errors.Join(f.Kill(), f.Again(ctx)) },
			func(ctx context.Context) error { f.Stop(); return f.Again(ctx) }},
		{"pause of " + r.Name(), func(context.Context) error { return r.Pause() },
			func(context.Context) error { return r.Resume() }},
	}
}

// lie is what r1 does in a turn: at first as the leader, then whatever does not get it shut out at once.
func lie(turn int) string {
	if turn == 0 {
		return "wrong-votes+omit-rows"
	}
	all := attack.Behaviours()
	for {
		if b := all[rand.IntN(len(all))]; !b.Hides {
			return "wrong-votes+" + b.Name
		}
	}
}

// TestHistories: nine clients put, get, delete and swap through three fronts of six replicas, and four watch. r1 lies,
// one of the others after the other is killed, cut off or paused, and fronts are killed and stopped. Each trouble has
// its turn, or as many as fit into the time PRIME_ETCD_HISTORIES.
func TestHistories(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	long, _ := time.ParseDuration(os.Getenv("PRIME_ETCD_HISTORIES"))
	c := testcluster.Start(t, testcluster.Options{K: 1, Fronts: 3, Puppets: true,
		Limits: func(l *config.Limits) { l.CheckpointOrdinals = 100 }})
	var clients []*clientv3.Client
	watchers := []*watcher{watchAll(t, testcluster.Client(t, c.Endpoints()...))}
	for _, f := range c.Fronts {
		client := testcluster.Client(t, f.URL)
		clients, watchers = append(clients, client, client, client), append(watchers, watchAll(t, client))
	}
	h := &history{t: t, begun: time.Now(), told: map[int64]string{}, failed: map[string]int{}}
	turn := 0
	for ; turn == 0 || time.Since(h.begun) < long; turn++ {
		lies := lie(turn)
		if err := c.Lie(testcluster.Within(t), 1, lies); err != nil {
			t.Fatal(err)
		}
		for _, trouble := range troubles(c, 2+rand.IntN(5), c.Fronts[rand.IntN(3)]) {
			h.round(clients, trouble.name+", with "+lies, trouble.begin)
			h.round(clients, "end of the "+trouble.name+", with "+lies, trouble.end)
		}
	}
	ctx := testcluster.Within(t)
	before := h.insist(ctx, clients[0], request{kind: put, value: "old"})
	last := h.insist(ctx, clients[0], request{kind: put, value: "new"})
	if err := judgeWatches(ctx, watchers, last.revision, h.told); err != nil {
		t.Fatal(err)
	}
	t.Logf("linearizable: %d operations in %v, with %d troubles; %d watches saw %d changes; failed: %v", h.answered,
		time.Since(h.begun).Round(time.Second), h.rounds/2, len(watchers), last.revision-1, h.failed)

	// The planted faults: a read of an earlier revision, and a watch that has missed a change.
	h.insist(ctx, clients[1], request{kind: get}, clientv3.WithRev(before.revision))
	if verdict := h.judge(); verdict != porcupine.Illegal {
		t.Errorf("a history with a stale read is %s", verdict)
	}
	gap := new(watcher)
	response := <-clients[0].Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(firstRevision+1))
	if gap.take(response.Events, nil); gap.fault == nil {
		t.Error("a watch with a gap passes")
	}
}

// insist sends a request until it has an answer.
func (h *history) insist(ctx context.Context, kv clientv3.KV, r request, options ...clientv3.OpOption) answer {
	for r.prefix = h.prefix(); ctx.Err() == nil; r.value += "+" {
		if a := h.do(ctx, 0, kv, r, options...); !a.unknown {
			return a
		}
	}
	h.t.Fatalf("no answer; errors: %v", h.failed)
	return answer{}
}
