package client_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

type (
	query  = clientwire.Query
	answer = clientwire.Answer
)

func anybody(wire.ClientID) bool { return true }

// readable is a cluster that anybody may read. Replica i+1 answers what change makes of the truth.
func readable(t *testing.T, g group.Group, writers bool, change func(i int, q query, a *answer)) *gatewaytest.Cluster {
	c := gatewaytest.New(t, g, func(_ group.ID, cfg *gateway.Config) {
		cfg.AdmitReader, cfg.Admit = anybody, func(wire.ClientID) bool { return writers }
	})
	for i, r := range c.Replicas {
		r.OnQuery = func(q query, a answer, say func(answer)) {
			if change != nil {
				change(i, q, &a)
			}
			if a.Status != 0 {
				say(a)
			}
		}
	}
	return c
}

// bare makes an answer one without a result.
func bare(a *answer, s clientwire.Status) {
	if a.Status, a.Result = s, nil; !s.OfState() {
		a.AsOf = 0
	}
}

// Ways in which replicas answer.
func claimsTooMuch(i int, _ query, a *answer) {
	if i == 0 {
		*a = answer{Marked: true, Mark: math.MaxUint64, AsOf: math.MaxUint64, Status: clientwire.Answered}
	}
}

func unequal(i int, _ query, a *answer) { a.Result = fmt.Append(nil, i) }

// stale: r1 lies about a state that r2 has until it is asked for more, and r4 is silent.
func stale(i int, q query, a *answer) {
	*a = answer{Marked: true, Mark: 5, AsOf: 5, Status: clientwire.Answered, Result: []byte("ok:q")}
	switch {
	case i == 0:
		a.Mark, a.Result = 4, []byte("old")
	case i == 1 && q.AtLeast < 5:
		a.Mark, a.AsOf, a.Result = 4, 4, []byte("old")
	case i == 3:
		a.Status = 0
	}
}

// A query that begins to panic while it is being ordered fails. The result that reports the panic is not its answer.
func TestOrderedQueryThatPanicsFails(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var cluster *gatewaytest.Cluster
		cluster = readable(t, four(), true, func(i int, q query, a *answer) {
			if unequal(i, q, a); cluster.Executed() > 0 {
				bare(a, clientwire.QueryFailed)
			}
		})
		for _, r := range cluster.Replicas {
			r.OnReply = func(r *reply.Reply) bool {
				r.Result = []byte(app.QueryFailed)
				return true
			}
		}
		a, err := dial(t, configOf(cluster, "alice")).Query(t.Context(), []byte("q"))
		if !errors.Is(err, client.ErrQueryFailed) || cluster.Executed() != 1 {
			t.Errorf("got %+v and the error %v, after %d updates", a, err, cluster.Executed())
		}
	})
}

// TestQuery: whatever one replica says, the answer is the true one, and nothing is ordered.
func TestQuery(t *testing.T) {
	first := func(s clientwire.Status) func(int, query, *answer) {
		return func(i int, _ query, a *answer) {
			if i == 0 {
				bare(a, s)
			}
		}
	}
	for name, change := range map[string]func(int, query, *answer){
		"all are correct": nil, "too much": claimsTooMuch, "stale": stale, "silent": first(0),
		"empty": first(clientwire.Answered), "no query": first(clientwire.NoQuery), "refuses": first(clientwire.NotReader),
	} {
		vtime.Run(t, name, func(t *testing.T) {
			cluster := readable(t, four(), true, change)
			cfg := configOf(cluster, "alice")
			cfg.Retry = cfg.Retry << 20 // answers alone bring the next round
			c := dial(t, cfg)
			var wg sync.WaitGroup
			for range 8 {
				wg.Go(func() {
					a, err := c.Query(t.Context(), []byte("q"))
					if err != nil || string(a.Value) != "ok:q" || a.Ordered || a.Epoch != 1 {
						t.Errorf("%+v, %v", a, err)
					}
				})
			}
			if wg.Wait(); cluster.Executed() != 0 {
				t.Error("a query was ordered")
			}
		})
	}
}

// TestQueryAfterLiarsBarrier: a client that has asked for an ordinal which a liar made up does not wait for that.
func TestQueryAfterLiarsBarrier(t *testing.T) { vtime.Test(t, testQueryAfterLiarsBarrier) }

func testQueryAfterLiarsBarrier(t *testing.T) {
	misled := make(chan struct{})
	once := sync.OnceFunc(func() { close(misled) })
	cluster := readable(t, four(), true, func(i int, q query, a *answer) {
		claimsTooMuch(i, q, a)
		switch {
		case q.AtLeast > 1:
			once()
			a.Status = 0 // it waits
		case i == 3:
			select {
			case <-misled:
			case <-t.Context().Done():
			}
			fallthrough
		case q.AtLeast == 1:
			*a = answer{Marked: true, Mark: 1, AsOf: 1, Status: clientwire.Answered, Result: []byte("new")}
		}
	})
	cfg := configOf(cluster, "alice")
	cfg.Retry = cfg.Retry << 20
	if a, err := dial(t, cfg).Query(t.Context(), nil); err != nil || string(a.Value) != "new" || a.Ordinal != 1 {
		t.Errorf("%+v, %v", a, err)
	}
}

// TestQueryIsOrdered: answers that do not become equal end in an update. A key that may only read asks on.
func TestQueryIsOrdered(t *testing.T) { vtime.Test(t, testQueryIsOrdered) }

func testQueryIsOrdered(t *testing.T) {
	cluster := readable(t, four(), true, unequal)
	a, err := dial(t, configOf(cluster, "alice")).Query(t.Context(), []byte("q"))
	if err != nil || string(a.Value) != "ok:q" || !a.Ordered || a.Ordinal != 0 || cluster.Executed() != 1 {
		t.Errorf("%+v, %v", a, err)
	}
	only := readable(t, four(), false, func(i int, q query, a *answer) {
		if q.Number == 1 { // it has another once it has tried an update
			unequal(i, q, a)
		}
	})
	rita := dial(t, configOf(only, "rita"))
	if a, err = rita.Query(t.Context(), []byte("q")); err != nil || string(a.Value) != "ok:q" || a.Ordered {
		t.Errorf("%+v, %v", a, err)
	}
	if _, err = rita.Submit(t.Context(), []byte("x")); !errors.Is(err, client.ErrNotAdmitted) || only.Executed() != 0 {
		t.Errorf("a reader submits: %v", err)
	}
}

// TestQueryDuringOverload: the replicas refuse updates, and their answers differ. The query succeeds when either ends.
func TestQueryDuringOverload(t *testing.T) {
	const brief, never = 4 * time.Second, time.Hour
	for name, x := range map[string]struct {
		differ, refuse time.Duration
		want           error
	}{
		"answers converge": {brief, never, nil},
		"overload ends":    {never, brief, nil},
		"neither":          {never, never, context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				began := time.Now()
				cluster := readable(t, four(), true, func(i int, q query, a *answer) {
					if time.Since(began) < x.differ {
						unequal(i, q, a)
					}
				})
				for _, r := range cluster.Replicas {
					r.OnSubmit = func(wire.Update) error {
						if time.Since(began) < x.refuse {
							return gateway.ErrOverloaded
						}
						return nil
					}
				}
				cfg := configOf(cluster, "alice")
				cfg.Retry, cfg.Timeout = 2*time.Second, 30*time.Second
				a, err := dial(t, cfg).Query(t.Context(), []byte("q"))
				if !errors.Is(err, x.want) || a.Ordered != (x.refuse == brief) {
					t.Errorf("%+v, %v; want the error %v", a, err, x.want)
				}
				if err == nil && (string(a.Value) != "ok:q" || time.Since(began) > 2*brief) {
					t.Errorf("%q after %v", a.Value, time.Since(began))
				}
			})
		})
	}
}

// TestReaderGivesUp: a key that may only read is told by name that the answers did not become equal in its time.
func TestReaderGivesUp(t *testing.T) { vtime.Test(t, testReaderGivesUp) }

func testReaderGivesUp(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cluster := readable(t, four(), false, func(i int, q query, a *answer) {
		a.Marked, a.Mark, a.AsOf = true, 1, 1
		if unequal(i, q, a); q.Number == 2 && q.AtLeast == 1 { // a round has ended since it tried an update
			cancel()
		}
	})
	_, err := dial(t, configOf(cluster, "rita")).Query(ctx, []byte("q"))
	if !errors.Is(err, client.ErrAnswersDiffer) || !errors.Is(err, context.Canceled) || cluster.Executed() != 0 {
		t.Error(err, cluster.Executed())
	}
}

// TestQueryFails: what correct replicas refuse has its error, and is never submitted as an update.
func TestQueryFails(t *testing.T) { vtime.Test(t, testQueryFails) }

func testQueryFails(t *testing.T) {
	var status atomic.Uint32
	cluster := readable(t, four(), true, func(i int, _ query, a *answer) {
		if i > 0 {
			bare(a, clientwire.Status(status.Load()))
		}
	})
	c := dial(t, configOf(cluster, "alice"))
	for s, want := range map[clientwire.Status]error{
		clientwire.NoQuery: client.ErrNoQuery, clientwire.AnswerTooBig: client.ErrAnswerTooLarge,
		clientwire.QueryFailed: client.ErrQueryFailed,
		clientwire.NoQuerier:   client.ErrQueriesUnsupported, clientwire.NotReader: client.ErrNotReader,
		clientwire.QueryTooBig: client.ErrOversized,
	} {
		status.Store(uint32(s))
		if _, err := c.Query(t.Context(), []byte("q")); !errors.Is(err, want) {
			t.Errorf("%s: %v", s, err)
		}
	}
	c.Close()
	if _, err := c.Query(t.Context(), nil); !errors.Is(err, client.ErrClosed) || cluster.Executed() != 0 {
		t.Error(err, cluster.Executed())
	}
}

// TestQueryWithoutAnswers: while only one replica takes the payload for a query, it is asked again and never ordered.
func TestQueryWithoutAnswers(t *testing.T) { vtime.Test(t, testQueryWithoutAnswers) }

func testQueryWithoutAnswers(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var asked atomic.Int64
	cluster := readable(t, four(), true, func(i int, _ query, a *answer) {
		if i > 0 {
			bare(a, clientwire.NotYet)
		}
		if asked.Add(1) == 4*7 {
			cancel()
		}
	})
	_, err := dial(t, configOf(cluster, "alice")).Query(ctx, []byte("write"))
	if !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "; r2: ") || cluster.Executed() != 0 {
		t.Error(err, cluster.Executed())
	}
}

// TestQueryNeedsAllReplicas: four of six replicas look like a group with k = 0, whose quorum would be too small.
func TestQueryNeedsAllReplicas(t *testing.T) { vtime.Test(t, testQueryNeedsAllReplicas) }

func testQueryNeedsAllReplicas(t *testing.T) {
	cluster := readable(t, group.MustNew(1, 1), true, nil)
	for count, want := range map[int]error{6: nil, 5: client.ErrQueriesUnsupported, 4: client.ErrQueriesUnsupported} {
		cfg := configOf(cluster, "alice")
		cfg.Replicas, cfg.Epoch = cfg.Replicas[:count], 0
		if _, err := dial(t, cfg).Query(t.Context(), nil); !errors.Is(err, want) {
			t.Errorf("%d replicas: %v", count, err)
		}
	}
}

// TestQueryGoesAlong: a query is asked anew in the next epoch, and answers from there count only once the client is.
func TestQueryGoesAlong(t *testing.T) { vtime.Test(t, testQueryGoesAlong) }

func testQueryGoesAlong(t *testing.T) {
	c := newChanging(t)
	for _, r := range c.Replicas {
		r.Again(t, func(cfg *gateway.Config) { cfg.AdmitReader = anybody })
	}
	alice, _ := c.follower(t)
	changes := []*reconfig.Document{document(t, c.first(), config.Edits{Settings: []string{"auth=client"}})}
	for i, r := range c.Replicas {
		c.members[i].changes.Store(&changes)
		r.Again(t, func(cfg *gateway.Config) { cfg.Epoch, cfg.SignedUpdates = 2, true })
	}
	if a, err := alice.Query(t.Context(), []byte("q")); err != nil || a.Epoch != 2 || string(a.Value) != "ok:q" {
		t.Errorf("%+v, %v", a, err)
	}
}

// TestPythonQuery: the example counts as package client does.
// It runs in real time, because Python needs real sockets.
//
//make:real-time
func TestPythonQuery(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	cluster := readable(t, four(), true, func(i int, q query, a *answer) {
		switch string(q.Payload) {
		case "much":
			claimsTooMuch(i, q, a)
		case "q":
			stale(i, q, a)
		case "hot":
			unequal(i, q, a)
		case "write":
			bare(a, clientwire.NoQuery)
		}
	})
	out, err := python(t, cluster, nil, "--query", "much", "q", "hot", "write")
	want := "0 ok:much\n5 ok:q\n1 ok:hot\nprime_client: the application says that this is no query\n"
	if err == nil || out != want || cluster.Executed() != 1 {
		t.Fatalf("%v\n%s", err, out)
	}
}

// Queries that the replicas never answer time out one after another. That must not look like progress, for which new
// queries wait.
func TestTimeoutsHoldNoQueryBack(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		cluster := readable(t, four(), true, func(_ int, q query, a *answer) {
			if len(q.Payload) > 0 {
				bare(a, clientwire.NotYet)
			}
		})
		cfg := configOf(cluster, "alice")
		cfg.Retry, cfg.Timeout, cfg.BackoffMin = 2*time.Second, 12*time.Second, time.Second
		c := dial(t, cfg)
		var calls sync.WaitGroup
		defer calls.Wait()
		for range 15 {
			calls.Go(func() { _, _ = c.Query(t.Context(), []byte("unanswerable")) })
			<-time.After(time.Second)
		}
		began := time.Now()
		if _, err := c.Query(t.Context(), nil); err != nil || time.Since(began) > cfg.Retry {
			t.Errorf("a query took %v: %v", time.Since(began), err)
		}
	})
}
