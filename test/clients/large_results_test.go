package clients

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/machine"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
)

// sizedResults is an application whose results and answers have the size that the payload names.
type sizedResults []byte

func (a sizedResults) Deliver(batch []app.Record) (results [][]byte) {
	for _, r := range batch {
		size, _ := binary.Uvarint(r.Payload)
		results = append(results, a[:size])
	}
	return results
}

func (a sizedResults) Query(payload []byte) ([]byte, bool) {
	size, _ := binary.Uvarint(payload)
	return a[:size], true
}

// limitedCluster has four replicas with limited uplinks.
type limitedCluster struct {
	t     *testing.T
	files *testcluster.Cluster
}

func runLimited(t *testing.T, mbit float64, test func(*testing.T, limitedCluster)) {
	if testing.Short() {
		t.Skip("transfers many megabytes")
	}
	network, preset := memnet.New(), config.PresetWAN
	network.Latency = 25 * time.Millisecond
	if mbit >= 1000 {
		network.Latency, preset = linkDelay, config.PresetLAN
	}
	defer vfs.Mount("/m", memfs.New("/m"))()
	vtime.TestOn(t, network, func(t *testing.T) {
		files := testcluster.New(t, testcluster.Options{F: 1, Dir: "/m/c",
			Configure: func(shared *config.Cluster, local *config.Node) {
				shared.Limits, shared.AnyReader = preset.Limits(4), true
				*local, _ = preset.NodeFor(4)
				machine.Configure(shared, local)
			}})
		testcluster.Start(files, func(cfg config.Config) (*prime.Replica, error) {
			network.Host(machine.Host(cfg.Node.ID)).SetUplink(int64(mbit * 1e6))
			return prime.Open(cfg, make(sizedResults, 1<<20), prime.WithLogger(nil), prime.WithoutControlSocket(),
				prime.WithListeners(files.Listeners(cfg.Node.ID)))
		})
		test(t, limitedCluster{t, files})
	})
}

// Write receives the clients' log, whose only entries would be lost connections.
func (c limitedCluster) Write(line []byte) (int, error) {
	c.t.Errorf("%s", line)
	return len(line), nil
}

func (c limitedCluster) dial(signed bool) *client.Client {
	cfg := client.FromCluster(c.files.Config, c.files.ClientKey())
	cfg.SignedReplies, cfg.Log = signed, slog.New(slog.NewTextHandler(c, nil))
	conn := testcluster.Dial(c.t, cfg)
	return conn
}

// burst makes concurrent calls. At least want must get their result in time, and the others ErrResultLost.
func (c limitedCluster) burst(conn *client.Client, calls, size, want int, within time.Duration) {
	ctx, cancel := context.WithTimeout(c.t.Context(), within)
	defer cancel()
	var all sync.WaitGroup
	var got atomic.Int64
	began := time.Now()
	for range calls {
		all.Go(func() {
			r, err := conn.Submit(ctx, binary.AppendUvarint(nil, uint64(size)))
			if err == nil && len(r.Value) == size {
				got.Add(1)
			} else if !errors.Is(err, client.ErrResultLost) || errors.Is(err, client.ErrOutcomeUnknown) {
				c.t.Errorf("%d of %d bytes: %v", len(r.Value), size, err)
			}
		})
	}
	all.Wait()
	c.t.Logf("%d of %d results of %d bytes in %v", got.Load(), calls, size, time.Since(began))
	if got.Load() < int64(want) {
		c.t.Errorf("%d calls got their result, want at least %d", got.Load(), want)
	}
}

// Each burst arrives within twice the time that the link needs, so the first leaves no copies in the second's way.
//
//make:test-long
//make:test-virtual 1_MB_at_10_Mbit
func TestBurstOfResultsReachesItsCallers(t *testing.T) {
	for name, tc := range map[string]struct {
		mbit        float64
		calls, size int
		signed      bool
	}{
		"1 MB at 10 Mbit":               {10, 8, 1e6, false},
		"signed":                        {10, 2, 1e6, true},
		"64 KiB at 100 Mbit":            {100, 100, 64 << 10, false},
		"signed in batches":             {10, 200, 5000, true},
		"one result beyond any timeout": {0.35, 1, 1 << 20, false},
	} {
		t.Run(name, func(t *testing.T) {
			runLimited(t, tc.mbit, func(t *testing.T, c limitedCluster) {
				conn := c.dial(tc.signed)
				c.burst(conn, tc.calls, 1, tc.calls, time.Minute) // claims numbers, and opens the admission window
				link := time.Duration(float64(8*tc.calls*tc.size)/tc.mbit) * time.Microsecond
				for range 2 {
					c.burst(conn, tc.calls, tc.size, tc.calls, 2*link)
				}
			})
		})
	}
}

func TestSmallResultOvertakesLargeOnes(t *testing.T) {
	runLimited(t, 10, func(t *testing.T, c limitedCluster) {
		conn := c.dial(false)
		var large sync.WaitGroup
		large.Go(func() { c.burst(conn, 8, 1e6, 8, 12800*time.Millisecond) })
		<-time.After(2 * time.Second)
		c.burst(conn, 1, 100, 1, 2*time.Second)
		large.Wait()
	})
}

//make:test-long
func TestBurstBeyondAllBuffers(t *testing.T) {
	runLimited(t, 1000, func(t *testing.T, c limitedCluster) {
		conn, other := c.dial(false), c.dial(false)
		var large sync.WaitGroup
		large.Go(func() { c.burst(conn, 300, 1e6, 60, 5*time.Second) })
		for range 5 {
			c.burst(other, 2, 1e6, 2, 500*time.Millisecond)
		}
		large.Wait()
		c.burst(conn, 1, 1e6, 1, time.Second)
	})
}

func TestBurstOfAnswersReachesItsCallers(t *testing.T) {
	runLimited(t, 10, func(t *testing.T, c limitedCluster) {
		conn, began := c.dial(false), time.Now()
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				a, err := conn.Query(t.Context(), binary.AppendUvarint(nil, 1e6))
				if err != nil || len(a.Value) != 1e6 {
					t.Errorf("%d bytes: %v", len(a.Value), err)
				}
			})
		}
		all.Wait()
		t.Logf("8 answers in %v", time.Since(began))
	})
}

// call asks for a result of the given size, and gives up after 5 s.
func (c limitedCluster) call(conn *client.Client, size uint64) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
	defer cancel()
	_, err := conn.Submit(ctx, binary.AppendUvarint(nil, size))
	return err
}

func TestCallAfterAbandonedResults(t *testing.T) {
	runLimited(t, 10, func(t *testing.T, c limitedCluster) {
		conn := c.dial(false)
		var burst sync.WaitGroup
		for range 20 {
			burst.Go(func() { _ = c.call(conn, 1e6) })
		}
		burst.Wait()
		c.burst(conn, 1, 100e3, 1, 3*time.Second)
	})
}

// Eight calls per second take two thirds of the link. A burst of 200 needs all of it for 16 s.
//
//make:test-long
func TestSteadyCallsBesideABurst(t *testing.T) {
	for name, burst := range map[string]func(limitedCluster, *client.Client){
		"abandoned": func(c limitedCluster, conn *client.Client) {
			var all sync.WaitGroup
			for range 200 {
				all.Go(func() { _ = c.call(conn, 100e3) })
			}
			all.Wait()
		},
		"awaited": func(c limitedCluster, conn *client.Client) { c.burst(conn, 200, 100e3, 200, 85*time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			runLimited(t, 10, func(t *testing.T, c limitedCluster) {
				conn := c.dial(false)
				var all sync.WaitGroup
				defer all.Wait()
				for at := -2 * time.Second; at < 45*time.Second; at += time.Second / 8 {
					if at == 0 {
						all.Go(func() { burst(c, conn) })
					}
					all.Go(func() {
						if err := c.call(conn, 100e3); err != nil && at >= 10*time.Second {
							t.Errorf("a call %v after the burst: %v", at, err)
						}
					})
					vtime.Elapse(time.Second / 8)
				}
			})
		})
	}
}

// TestBurstWithDefaultTimeouts checks that no call fails if all can finish within the default timeout in the order of
// their arrival, as with version 1.7.0. The burst needs the link for 12 s, and the steady calls take two thirds of it.
func TestBurstWithDefaultTimeouts(t *testing.T) {
	runLimited(t, 10, func(t *testing.T, c limitedCluster) {
		conn := c.dial(false)
		var all sync.WaitGroup
		defer all.Wait()
		all.Go(func() { c.burst(conn, 150, 100e3, 150, 22*time.Second) })
		for range 8 * 30 {
			vtime.Elapse(time.Second / 8)
			all.Go(func() {
				if _, err := conn.Submit(t.Context(), binary.AppendUvarint(nil, 100e3)); err != nil {
					t.Error(err)
				}
			})
		}
	})
}

// TestCallsAfterARetriedBurst checks new calls with one replica unreachable. The callers of a burst have retried at two
// of the other three before they gave up, so one of these must answer.
//
//make:test-long
func TestCallsAfterARetriedBurst(t *testing.T) {
	runLimited(t, 10, func(t *testing.T, c limitedCluster) {
		cfg := client.FromCluster(c.files.Config, c.files.ClientKey())
		cfg.Replicas[3].Address = "127.0.0.1:1" // in the simulated network
		conn := testcluster.Dial(t, cfg)
		defer conn.Close()
		c.burst(conn, 160, 1, 160, time.Minute) // claims numbers, and opens the admission window
		var all sync.WaitGroup
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
		defer cancel()
		for range 160 {
			all.Go(func() { _, _ = conn.Submit(ctx, binary.AppendUvarint(nil, 250e3)) })
		}
		all.Wait()
		for at := range 25 {
			all.Go(func() {
				if err := c.call(conn, 100e3); err != nil {
					t.Errorf("a call %d s after the burst: %v", at, err)
				}
			})
			vtime.Elapse(time.Second)
		}
		all.Wait()
	})
}
