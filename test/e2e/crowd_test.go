package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
)

var crowdSize = flag.Int("crowd", 100, "number of clients in TestCrowdCrossesEpochs")

// TestCrowdCrossesEpochs: no update of a crowd of connected clients fails during a change of a setting or a key
// rotation. It reports the slowest update against the pause of the same procedure with one client. The target for
// 1,000 clients is a difference of at most 2 s. They share one process, so measure on an idle machine:
//
//	go test ./test/e2e -v -run TestCrowdCrossesEpochs -crowd 1000
func TestCrowdCrossesEpochs(t *testing.T) {
	crowd := *crowdSize
	c := newCluster(t)
	c.Start(c.IDs...)
	var keys []byte
	for i := range crowd {
		keys = fmt.Appendf(keys, "%x\n", client.PublicKey(testcluster.Key(i)))
	}
	list := filepath.Join(t.TempDir(), "clients.txt")
	if err := os.WriteFile(list, keys, 0o600); err != nil {
		t.Fatal(err)
	}
	c.Change(c.Dir, "--add-client", list).Must()
	epoch := uint32(2)
	procedures := []struct {
		name  string
		run   func()
		pause time.Duration
	}{
		{name: "a setting", run: func() { c.Change(c.Dir, fmt.Sprint("limits.sessions=", 20000+epoch)).Must() }},
		{name: "a key rotation", run: func() {
			id := c.status(1).Leader%len(c.IDs) + 1
			c.Stop(id)
			must(t, "recover", "--dir", c.DirOf(id), "--why", "rejuvenation")
			c.Start(id)
		}},
	}
	var conns []*crowdClient
	for _, size := range []int{1, crowd} {
		for current := c.Config(c.DirOf(1)); len(conns) < size; {
			conns = append(conns, joinCrowd(t, current, len(conns)))
		}
		for i := range procedures {
			p := &procedures[i]
			epoch++
			times := latenciesDuring(t, conns, epoch, p.run)
			if t.Failed() {
				return
			}
			c.WaitEpoch(epoch, c.IDs...)
			slowest := times[len(times)-1]
			if size == 1 {
				p.pause = slowest
				continue
			}
			t.Logf("%s: of %d updates, the median took %v and the slowest %v, which is %v more than the pause of %v",
				p.name, len(times), times[len(times)/2], slowest, slowest-p.pause, p.pause)
		}
	}
}

// crowdClient has its own key and cluster file, as from client.Load.
type crowdClient struct {
	*client.Client
	saved atomic.Uint32 // epoch
}

func joinCrowd(t *testing.T, cluster config.Cluster, index int) *crowdClient {
	c, cfg := new(crowdClient), client.FromCluster(cluster, testcluster.Key(index))
	cfg.ClusterFile = filepath.Join(t.TempDir(), config.ClusterFile)
	cfg.OnChange = func(next config.Cluster) { c.saved.Store(next.Epoch) }
	if err := os.WriteFile(cfg.ClusterFile, cluster.Encode(), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Client = testcluster.Dial(t, cfg)
	if _, err := c.Submit(t.Context(), []byte("first")); err != nil {
		t.Fatal(err)
	}
	return c
}

// latenciesDuring has the clients submit in turn, 30 times a second, during a procedure and until all are connected to
// every replica in an epoch. It returns the sorted latencies.
func latenciesDuring(t *testing.T, conns []*crowdClient, epoch uint32, procedure func()) (times []time.Duration) {
	var mu sync.Mutex
	var submitting sync.WaitGroup
	stop := make(chan struct{})
	submitting.Go(func() {
		for i, pace := 0, time.Tick(time.Second/30); ; i++ {
			submitting.Go(func() {
				began := time.Now()
				if _, err := conns[i%len(conns)].Submit(t.Context(), []byte("update")); err != nil {
					t.Errorf("an update has failed after %v: %v", time.Since(began), err)
				}
				mu.Lock()
				defer mu.Unlock()
				times = append(times, time.Since(began).Round(time.Millisecond))
			})
			select {
			case <-pace:
			case <-stop:
				return
			}
		}
	})
	defer func() {
		close(stop)
		submitting.Wait()
		slices.Sort(times)
	}()
	procedure()
	ended := time.Now()
	for _, conn := range conns {
		wait.Within(t, patience, func() error {
			links := conn.Replicas()
			if conn.saved.Load() < epoch || slices.ContainsFunc(links, func(s client.Status) bool { return !s.Connected }) {
				return fmt.Errorf("a client has saved epoch %d of %d: %+v", conn.saved.Load(), epoch, links)
			}
			return nil
		})
	}
	t.Logf("%d clients have entered and saved epoch %d within %v after the command", len(conns), epoch,
		time.Since(ended).Round(time.Millisecond))
	return // the deferred function completes times
}
