package experiment_test

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ed25519"
	"flag"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/api"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/machine"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
)

const (
	replicas     = 4
	payloadBytes = 300
	uplinkBits   = 2e9
	// callerTime is a caller's CPU time between two updates. Without it, all callers would submit at the same instant.
	callerTime = 2 * time.Microsecond
)

// The jitter keeps a run from repeating one accidental order of events.
var speed = machine.Speed{CPUFactor: 1, Sync: 400 * time.Microsecond, SyncJitter: 200 * time.Microsecond,
	DiskBytes: 1e9}

// load is a closed loop of callers.
type load struct {
	name    string
	callers int   // per replica, each with one outstanding update
	clients int   // per replica, in a secure cluster; 0: the callers use Replica.Conn, and sign nothing
	updates int64 // counted in each run, after a quarter as many for warming up
	runs    int   // for a recorded price

	wrap func(api.Conn) api.Conn // plants waste

	sharing int // so many replicas share one CPU, with the preset local; 0: four replicas have one each
}

func (l load) size() int { return cmp.Or(l.sharing, replicas) }

// pricedCluster is one run of a load.
type pricedCluster struct {
	load
	network    *memnet.Network
	files      *testcluster.Cluster
	machines   []*machine.Machine
	replicas   []*prime.Replica
	counts     machine.Counts
	otherSyncs atomic.Int64 // of files other than the write-ahead log

	took     time.Duration // by the counted updates
	ackBytes int64         // of PO-ACKs meanwhile
}

// measure returns the work per update of one new cluster. Nothing else may run in the process meanwhile.
func (l load) measure(t *testing.T) map[string]float64 {
	// With one thread and no collection during a run, batches and pools do not depend on the real CPUs or memory.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	runtime.MemProfileRate = 0
	work := map[string]float64{}
	addHarnessMemory(work, 1)
	l.run(t, work)
	addHarnessMemory(work, -1)
	fetched := work["fetched"] / (work["ordinals"] * (replicas - 1))
	for name := range work {
		work[name] /= float64(l.updates)
	}
	work["fetched"] = fetched
	return work
}

func (l load) run(t *testing.T, work map[string]float64) *pricedCluster {
	c, disks := &pricedCluster{load: l, network: vtime.NewNetwork()}, memfs.New("/virtual")
	c.network.Latency, disks.SegmentBytes = 100*time.Microsecond, 0
	disks.SetHook(func(op memfs.Op) error {
		if op.Kind == vfs.KindSync {
			c.otherSyncs.Add(1)
		}
		return nil
	})
	defer vfs.Mount("/virtual", disks)()
	vtime.TestOn(t, c.network, func(t *testing.T) {
		c.files = testcluster.New(t, testcluster.Options{F: l.size() / 3, Dir: "/virtual/c", Configure: c.configure})
		c.replicas = testcluster.Start(c.files, func(cfg config.Config) (*prime.Replica, error) {
			m := machine.New(speed, &c.counts)
			if l.sharing > 0 && len(c.machines) > 0 {
				m = c.machines[0]
			}
			c.machines = append(c.machines, m)
			c.network.Host(machine.Host(cfg.Node.ID)).SetUplink(uplinkBits)
			return prime.Open(cfg, app.Func(func(app.Record) []byte { return nil }), m.Options(c.files, cfg.Node.ID)...)
		})
		conns := c.connect(t)
		c.submit(t, conns, c.updates/4)
		c.addCounts(work, -1)
		acks := c.counts.ToPeers[wire.KindPreorderAck].Load()
		addMemory(work, -1)
		if !profilesCPU() && l.sharing == 0 {
			runtime.MemProfileRate = 1
		}
		start := time.Now()
		c.submit(t, conns, c.updates)
		c.took, c.ackBytes = time.Since(start), c.counts.ToPeers[wire.KindPreorderAck].Load()-acks
		runtime.MemProfileRate = 0
		addMemory(work, 1)
		c.addCounts(work, 1)
	})
	return c
}

// profilesCPU reports whether a CPU profile is being taken, which the memory profiler would distort.
func profilesCPU() bool { return flag.Lookup("test.cpuprofile").Value.String() != "" }

func clientKey(i int) ed25519.PrivateKey { return ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32d", i)) }

func (l load) configure(shared *config.Cluster, local *config.Node) {
	if l.sharing > 0 {
		*local, _ = config.PresetLocal.NodeFor(l.sharing)
		shared.Limits = config.PresetLocal.Limits(l.sharing)
	}
	machine.Configure(shared, local)
	if l.clients == 0 {
		testcluster.Unsigned(shared, local)
	}
	for i := range l.clients * l.size() {
		shared.Secure(client.PublicKey(clientKey(i)))
	}
}

// connect returns the callers' connections. Number i belongs to the replica with index i % replicas.
func (c *pricedCluster) connect(t *testing.T) (conns []api.Conn) {
	if c.clients == 0 {
		for _, r := range c.replicas {
			conns = append(conns, r.Conn())
		}
	}
	for i := range c.clients * c.size() {
		cfg := client.FromCluster(c.files.Config, clientKey(i))
		cfg.Home, cfg.Key = i%c.size()+1, countedKey{cfg.Key, &c.counts}
		conn, err := client.Dial(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		conns = append(conns, conn.Conn())
	}
	return conns
}

type countedKey struct {
	crypto.Signer
	counts *machine.Counts
}

func (k countedKey) Sign(random io.Reader, message []byte, o crypto.SignerOpts) ([]byte, error) {
	k.counts.Signatures.Add(1)
	return k.Signer.Sign(random, message, o)
}

// submit runs the callers until so many updates have their results.
func (c *pricedCluster) submit(t *testing.T, conns []api.Conn, updates int64) {
	var started atomic.Int64
	var callers sync.WaitGroup
	for i := range c.callers * c.size() {
		conn, payload := conns[i%len(conns)], make([]byte, payloadBytes)
		if c.wrap != nil {
			conn = c.wrap(conn)
		}
		callers.Go(func() {
			for started.Add(1) <= updates {
				c.machines[i%c.size()].Compute(callerTime)
				if _, err := conn.Submit(context.Background(), payload); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	callers.Wait()
}

// addCounts adds the current counters to work, or subtracts them if sign is -1.
func (c *pricedCluster) addCounts(work map[string]float64, sign float64) {
	n := &c.counts
	for name, count := range map[string]int64{
		"peer-bytes":    c.network.BytesSent() - n.FromClients.Load() - n.ToClients.Load(),
		"request-bytes": n.FromClients.Load(),
		"reply-bytes":   n.ToClients.Load(),
		"syncs":         n.LogSyncs.Load() + c.otherSyncs.Load(),
		"signatures":    n.Signatures.Load(),
		"verifications": n.Verifications.Load(),
		"fetched":       n.Fetched.Load(),
	} {
		work[name] += sign * float64(count)
	}
	for _, r := range c.replicas {
		s := r.Status()
		work["ordinals"] += sign * float64(s.Executed) / float64(c.size())
		for _, steps := range s.Counters.Steps {
			work["steps"] += sign * float64(steps)
		}
	}
}

// addMemory is addCounts for the allocations of the whole process.
func addMemory(work map[string]float64, sign float64) {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	work["allocations"] += sign * float64(m.Mallocs)
	work["allocated-bytes"] += sign * float64(m.TotalAlloc)
}

// addHarnessMemory is addMemory for the profiled allocations of the simulated network, disks and CPUs.
func addHarnessMemory(work map[string]float64, sign float64) {
	runtime.GC() // publishes the profile
	n, _ := runtime.MemProfile(nil, true)
	records := make([]runtime.MemProfileRecord, n)
	runtime.MemProfile(records, true) // cannot have grown, because profiling is off
	for i := range records {
		if r := &records[i]; inHarness(r.Stack()) {
			work["allocations"] += sign * float64(r.AllocObjects)
			work["allocated-bytes"] += sign * float64(r.AllocBytes)
		}
	}
}

// inHarness reports whether the innermost function of this module belongs to the simulator or the lab. Planted
// waste counts as the product's.
func inHarness(stack []uintptr) bool {
	for frames := runtime.CallersFrames(stack); ; {
		frame, more := frames.Next()
		if name, ours := strings.CutPrefix(frame.Function, "github.com/primebft/prime"); ours || !more {
			return strings.HasPrefix(name, "/internal/lab/") ||
				strings.HasPrefix(name, "/internal/sim/") && !strings.HasPrefix(name, "/internal/sim/experiment_test.wasteful")
		}
	}
}
