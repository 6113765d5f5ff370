package reads

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/lab/scenario"
)

// counterFrom is the model: an input says whether the operation is an update, and its output is the count after it.
// Every operation conflicts with every update, so no stale read can hide.
func counterFrom(count uint64) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return count },
		Step: func(state, input, output any) (bool, any) {
			count := state.(uint64)
			if input.(bool) {
				count++
			}
			return output.(uint64) == count, count
		},
	}
}

// history is what clients have seen since it was judged last.
type history struct {
	t     *testing.T
	begun time.Time
	mu    sync.Mutex
	open  []porcupine.Operation

	count, reads uint64 // of those that were judged
}

// do notes one operation.
func (h *history) do(who int, updates bool, operation func(context.Context) (uint64, error)) {
	ctx, cancel := context.WithTimeout(h.t.Context(), patience)
	defer cancel()
	call := time.Since(h.begun)
	count, err := operation(ctx)
	done := time.Since(h.begun)
	if err != nil {
		h.t.Errorf("client %d: %v", who, err)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.open = append(h.open,
		porcupine.Operation{ClientId: who, Input: updates, Output: count, Call: int64(call), Return: int64(done)})
}

// judge says whether what was noted is linearizable. No operation may be under way.
func (h *history) judge() porcupine.CheckResult {
	verdict := porcupine.CheckOperationsTimeout(counterFrom(h.count), h.open, patience)
	for _, o := range h.open {
		if o.Input.(bool) {
			h.count++
		} else {
			h.reads++
		}
	}
	h.open = nil
	return verdict
}

// round lets every client read and write. When half is done of the first one's share, something happens.
func (h *history) round(clients []*client.Client, readers []*reader, happens func()) {
	const each = 16
	var all sync.WaitGroup
	for who, c := range clients {
		all.Go(func() {
			for i := range each {
				if who == 0 && i == each/2 {
					all.Go(happens)
				}
				if rand.IntN(3) == 0 {
					h.do(who, true, func(ctx context.Context) (uint64, error) { return increment(ctx, c) })
				} else {
					h.do(who, false, readers[rand.IntN(len(readers))].read)
				}
			}
		})
	}
	all.Wait()
}

// trouble is what keeps one replica away, and what ends that.
type trouble struct {
	name       string
	begin, end func(c *procs.Cluster, id int) error
}

var troubles = []trouble{
	{"kill", func(c *procs.Cluster, id int) error { return c.Replica(id).Kill() },
		func(c *procs.Cluster, id int) error {
			ctx, cancel := context.WithTimeout(context.Background(), patience)
			defer cancel()
			if err := c.Replica(id).Restart(); err != nil {
				return err
			}
			return c.Replica(id).Ready(ctx)
		}},
	// Followers reach a replica that the others do not: it answers with what it had.
	{"partition", func(c *procs.Cluster, id int) error { return relink(c, id, "down") },
		func(c *procs.Cluster, id int) error { return relink(c, id, "up") }},
	{"pause", func(c *procs.Cluster, id int) error { return c.Replica(id).Pause() },
		func(c *procs.Cluster, id int) error { return c.Replica(id).Resume() }},
}

// relink sets the links between one replica and the others, both ways.
func relink(c *procs.Cluster, id int, how string) error {
	var others []string
	for _, r := range c.Replicas {
		if r.ID == id {
			continue
		}
		others = append(others, fmt.Sprint(r.ID))
		if err := r.Tell(scenario.Command{Verb: scenario.Link, Rest: fmt.Sprint(id, " ", how)}.String()); err != nil {
			return err
		}
	}
	return c.Replica(id).Tell(scenario.Command{Verb: scenario.Link, Rest: strings.Join(others, ",") + " " + how}.String())
}

// TestHistories: 20 clients write, and read at three followers, of six replicas. r1 lies to replicas and to followers,
// and one of the others after the other is killed, cut off or paused. Each trouble has its turn, or as many as fit into
// the time PRIME_READS.
func TestHistories(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	long, _ := time.ParseDuration(os.Getenv("PRIME_READS"))
	c := start(t, 1, 1, func(o *procs.Options) {
		o.RunArgs = func(int) []string { return []string{"--puppet"} }
		o.Limits.CheckpointOrdinals = 200
		o.Heard = func(id int, line []byte) {
			if strings.Contains(string(line), `"problem"`) {
				t.Errorf("r%d does not obey: %s", id, line)
			}
		}
	})
	attack := scenario.Command{Verb: scenario.Attack, Rest: scenario.AttackArguments([]int{1}, "wrong-votes")}
	if err := c.Replica(1).Tell(attack.String()); err != nil {
		t.Fatal(err)
	}
	liar, address := newLiar(t, c)
	readers := []*reader{newReader(t, c, address), newReader(t, c, address), newReader(t, c, address)}
	var clients []*client.Client
	for i := range c.ClientKeys {
		clients = append(clients, newClient(t, c, i))
	}
	h, turns := &history{t: t, begun: time.Now()}, 0
	for ; !t.Failed() && (turns < len(troubles) || time.Since(h.begun) < long); turns++ {
		trouble, id := troubles[turns%len(troubles)], 2+rand.IntN(5)
		for _, change := range []func(*procs.Cluster, int) error{trouble.begin, trouble.end} {
			liar.mark.Store([]uint64{0, 0, 1 << 60}[rand.IntN(3)])
			h.round(clients, readers, func() {
				if err := change(c, id); err != nil {
					t.Errorf("%s of r%d: %v", trouble.name, id, err)
				}
			})
			if verdict := h.judge(); verdict != porcupine.Ok {
				t.Fatalf("with a %s of r%d, up to update %d, the history is %s", trouble.name, id, h.count, verdict)
			}
		}
	}
	t.Logf("linearizable: %d updates and %d reads in %v, with %d troubles; followers found the liars %v, %v and %v",
		h.count, h.reads, time.Since(h.begun).Round(time.Second), turns, readers[0].Status().Liars,
		readers[1].Status().Liars, readers[2].Status().Liars)

	// The planted stale read: one without a barrier, at a follower that is behind.
	readers[0].stop.Lock()
	defer readers[0].stop.Unlock()
	h.do(0, true, func(ctx context.Context) (uint64, error) { return increment(ctx, clients[0]) })
	h.do(1, false, func(context.Context) (uint64, error) { return readers[0].count.Load(), nil })
	if verdict := h.judge(); verdict != porcupine.Illegal {
		t.Errorf("a history with a stale read is %s", verdict)
	}
}
