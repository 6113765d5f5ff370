package sweep

import (
	"cmp"
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/lab/outcomecheck"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/internal/sys/vnet"
	"github.com/primebft/prime/manage"
)

const (
	operatorRoot        = "/sweep/operator"
	followerName        = "follower"
	followerClusterFile = "cluster.toml"
	followerKeyFile     = "follower.key"
	logDirectory        = "journal"
	logMount            = "disk"
	oddName             = "-[a-c]*? \\'\"$é#%s{\n"
	segmentBytes        = 32 << 10 // so that a few updates fill a segment of the write-ahead log
)

// cluster is the state of a running scenario. The goroutine of the operation owns the fields that have no lock.
type cluster struct {
	scenario    scenario
	operation   *operation
	application Application
	log         *slog.Logger
	fatalf      func(format string, args ...any) // does not return

	network  *memnet.Network
	machines []*machine // m1 to m8, and the follower; m5 to m8 replace m1 to m4
	members  []*machine // that must serve in the end
	injector *injector
	cleanups []func()

	// ordinalsDiscarded says that a forced change has announced the loss of executed ordinals, which may hold no update.
	ordinalsDiscarded atomic.Bool

	operatorKey  ed25519.PrivateKey
	manager      manage.Cluster
	config       config.Cluster // from which the client starts
	node         config.Node
	createdRules int    // of the scenario's first cluster
	epoch        uint32 // that the operation leads to
	losses       uint32 // of replicas' states, each of which may add one epoch for a key rotation
	client       *client.Client
	ownsNumbers  bool // client has claimed all of its numbers
	clientKey    ed25519.PrivateKey
	followerKey  ed25519.PrivateKey
	connecting   chan struct{} // held while a goroutine reads or creates client

	shared     sync.Map // Process.Shared
	history    history
	deliveries deliveries
	outcomes   *outcomecheck.Checker
	replayer   outcomecheck.Replayer
	signatures *signatures
	updates    atomic.Uint64 // the last one submitted
	traffic    sync.WaitGroup
	version    atomic.Int32           // the newest that the applications support
	tried      atomic.Pointer[func()] // if not nil, is called at the end of each replica's trial of a reconfiguration
}

// run runs the scenario inside a synctest bubble.
func (c *cluster) run() {
	limit := time.AfterFunc(2*c.patience()+time.Minute, func() { c.fatalf("a call does not return") })
	defer limit.Stop()
	c.setUp()
	c.operation.run(c)
	c.traffic.Wait()
	c.settle("after the operation")
	c.injector.finish()
	c.checkService("after the fault")
	c.checkChains()
	for _, m := range c.members {
		s := c.scenario
		if (s.Scope == scopeAll || s.Fault == noFault) && c.survivesWithout(m) || s.Point.Machine == m.name {
			m.losePower(nil)
		}
	}
	c.checkService("after a later power loss")
	c.log.Info("SWEEP: " + c.outcomes.String())
	c.must(c.outcomes.Check())
	c.checkFiles()
	c.closeClient()
	stopAll(c.machines...)
	time.Sleep(time.Minute) // goroutines that remain after this are leaks, which synctest reports
	for _, f := range c.cleanups {
		f()
	}
}

// survivesWithout reports whether a machine can be among those that lose power together.
func (c *cluster) survivesWithout(m *machine) bool {
	return !m.byzantine() && (!c.application.volatile() || m.name == c.operation.targets[0])
}

func (c *cluster) setUp() {
	c.outcomes = outcomecheck.New()
	n := c.operation.group().N()
	c.network, c.injector = memnet.New(), newInjector(c)
	c.cleanups = append(c.cleanups, vnet.Use(c.network), vfs.Mount(operatorRoot, memfs.New(operatorRoot)))
	for i := range 8 {
		c.addMachine(fmt.Sprint("m", i+1), i%n+1)
	}
	c.addMachine(followerName, 0)
	c.operatorKey, c.node = c.newKey(), config.Local()
	c.clientKey, c.followerKey, c.connecting = c.newKey(), c.newKey(), make(chan struct{}, 1)
	if c.scenario.Variant == variantTLS {
		c.node.Network.Datagrams = config.DatagramsOff
	}
	c.operation.limitQueues(&c.node)
	c.create(c.machines[:n])
}

func (c *cluster) addMachine(name string, id int) {
	m := &machine{cluster: c, name: name, id: id, root: "/sweep/" + name, log: c.log.With("on", name),
		ip: fmt.Sprint("127.0.1.", len(c.machines)+1)}
	m.dir, m.fs, m.host = filepath.Join(m.root, c.name("data")), memfs.New(m.root), c.network.Host(m.ip, m.root)
	m.fs.SegmentBytes = segmentBytes
	m.hook()
	c.machines, c.cleanups = append(c.machines, m), append(c.cleanups, vfs.Mount(m.root, limitedDisk{m.fs, m}))
}

// name returns the name of a directory in the scenario's variant.
func (c *cluster) name(plain string) string {
	if c.scenario.Variant == variantNames {
		return oddName + plain
	}
	return plain
}

func (c *cluster) machine(name string) *machine {
	i := slices.IndexFunc(c.machines, func(m *machine) bool { return m.name == name })
	if i < 0 {
		c.fatalf("there is no machine %q", name)
	}
	return c.machines[i]
}

// hasFollower reports whether a follower can take part. One without snapshots needs all records from ordinal 1, which
// replicas serve only until they truncate their logs or restart in a later epoch. To save CPU time, only the default
// variant has a follower that the fault does not hit, unless the follower is one of the callers.
func (c *cluster) hasFollower() bool {
	if s := c.scenario; s.Fault != noFault && s.Point.Machine != followerName && s.Variant != variantSecure &&
		!c.operation.replays || c.operation.noFollower {
		return false
	}
	return c.application.Way == app.EnginesWay ||
		c.application.Way == app.NoWay && c.operation.name == "first-start" && c.injector.extraEpochs() == 0
}

// shortHistory reports whether the replicas keep only a few ordinals for their peers, so that they soon truncate their
// logs. An application without snapshots cannot recover if its replica is down for longer.
func (c *cluster) shortHistory() bool {
	return c.application.Way != app.NoWay || c.scenario.Scope != scopeDown && !c.operation.keepsHistory
}

// followers returns the members that are not replicas.
func (c *cluster) followers() []*machine { return c.members[len(c.replicas()):] }

func (c *cluster) replicas() []*machine { return c.members[:c.operation.group().N()] }

// create creates a new cluster, and installs it on the replicas' machines and the follower.
func (c *cluster) create(replicas []*machine) {
	g := c.operation.group()
	plan := config.Cluster{Name: "sweep", F: g.F(), K: g.K(), Limits: config.PresetLocal.Limits(g.N())}
	c.admit(&plan)
	plan.Rules = c.firstRules()
	// Under older rules, a log without snapshots is first truncated at several MiB.
	if c.operation.rules != 0 && (c.application.Way != app.NoWay || c.scenario.Variant == variantTLS) {
		plan.Rules, plan.Limits = c.operation.rules, config.DefaultLimits()
	}
	if c.operation.replays {
		plan.Limits.UpdateBytes = firstUpdateBytes
		if c.scenario.Variant == variantTLS {
			plan.Rules = feature.SharedKeys.Since() - 1
		}
	}
	if c.operation.checkpoints {
		plan.Limits.CheckpointOrdinals, plan.Limits.OrdinalWindow = 8, 4
		if c.shortHistory() {
			plan.Limits.History = 16
		}
	}
	for _, m := range replicas {
		plan.Replicas = append(plan.Replicas, m.replica())
	}
	dir := filepath.Join(operatorRoot, c.name(replicas[0].name))
	files, err := testcluster.Create(nil, testcluster.Options{F: plan.F, K: plan.K, Dir: dir,
		Configure: func(shared *config.Cluster, node *config.Node) { *shared, *node = plan, c.node }})
	c.must(err)
	created := files.Config
	c.createdRules = cmp.Or(c.createdRules, created.Rules)
	c.must(manage.InstallOperators(dir, c.operators()))
	for _, m := range replicas {
		from := files.ReplicaDir(m.id)
		m.install(c.readTree(from))
		c.must(vfs.RemoveAll(from))
	}
	shared, err := host.NewShared(created)
	c.must(err)
	limits := shared.Wire()
	limits.UpdateBytes = max(limits.UpdateBytes, 2*firstUpdateBytes) // see admitRefused
	c.signatures, c.members = newSignatures(limits), slices.Clone(replicas)
	c.manager = manage.Cluster{Dir: dir, Timeout: 5 * time.Second, Log: c.log.With("on", "operator")}
	if c.hasFollower() {
		c.members = append(c.members, c.machine(followerName))
	}
	c.distribute(created)
}

// admit decides who may submit and read in the scenario's variant.
func (c *cluster) admit(plan *config.Cluster) {
	if c.scenario.secure() {
		plan.Secure(client.PublicKey(c.clientKey))
		plan.Readers = [][32]byte{client.PublicKey(c.clientKey), client.PublicKey(c.followerKey)}
		return
	}
	plan.AnyClient, plan.AnyReader, plan.AllowReplicaUpdates = true, true, true
	if c.scenario.Variant == variantUnsigned {
		plan.Auth = config.AuthReplica
	}
}

// distribute gives a configuration to the client and the stopped follower.
func (c *cluster) distribute(cfg config.Cluster) {
	c.closeClient()
	c.config, c.epoch = cfg, cfg.Epoch
	for _, m := range c.followers() {
		m.boot(nil)
		c.must(vfs.MkdirAll(m.dir, 0o700))
		c.must(vfs.WriteFile(m.path(followerClusterFile), cfg.Encode(), 0o644))
		c.must(vfs.RemoveAll(m.path(followerKeyFile)))
		c.must(config.WriteKey(m.path(followerKeyFile), c.followerKey, followerName))
		m.fs.SyncAll()
	}
}

func (c *cluster) operators() manage.Operators {
	return manage.Operators{Quorum: 1, Keys: []ed25519.PublicKey{c.operatorKey.Public().(ed25519.PublicKey)}}
}

func (c *cluster) newKey() ed25519.PrivateKey {
	_, key, err := ed25519.GenerateKey(nil)
	c.must(err)
	return key
}

func (c *cluster) must(err error) {
	if err != nil {
		c.fatalf("%v", err)
	}
}

// tree is the content of the files below a directory, by relative path.
type tree map[string][]byte

// readTree reads the regular files below a directory, and follows links.
func (c *cluster) readTree(dir string) tree {
	entries, err := vfs.ReadDir(dir)
	c.must(err)
	files := tree{}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		info, err := vfs.Stat(path)
		c.must(err)
		if info.Mode().IsRegular() {
			files[e.Name()], err = vfs.ReadFile(path)
			c.must(err)
		} else if info.IsDir() {
			for name, content := range c.readTree(path) {
				files[filepath.Join(e.Name(), name)] = content
			}
		}
	}
	return files
}

// install gives a stopped machine new disks with the given files in the data directory.
func (m *machine) install(files tree) {
	c, logDisk := m.cluster, filepath.Join(m.root, logMount, logDirectory)
	m.boot(nil)
	m.appDisk.Clear()
	c.must(vfs.RemoveAll(m.dir))
	c.must(vfs.RemoveAll(logDisk))
	c.must(vfs.Mkdir(m.dir, 0o700))
	if c.scenario.Variant == variantLogDisk {
		// The manual allows both a mount point and a link. The swarm wipes directories, which a mount point prevents.
		if m.id == 1 && !c.operation.recovery {
			m.fs.SetDevice(m.path(logDirectory))
		} else {
			m.fs.SetDevice(filepath.Dir(logDisk))
			c.must(vfs.Mkdir(logDisk, 0o700))
			c.must(vfs.Symlink(logDisk, m.path(logDirectory)))
		}
	}
	m.write(files)
}

// write writes files durably into the data directory. It overwrites existing files in place.
func (m *machine) write(files tree) {
	for name, content := range files {
		m.cluster.must(vfs.MkdirAll(filepath.Dir(m.path(name)), 0o700))
		m.cluster.must(vfs.WriteFile(m.path(name), content, 0o600))
	}
	m.fs.SyncAll()
}

func (m *machine) path(name string) string { return filepath.Join(m.dir, name) }

func (m *machine) replica() config.Replica {
	return config.Replica{ID: m.id, PeerAddress: m.ip + ":7100", ClientAddress: m.ip + ":7101"}
}

func startAll(machines ...*machine) {
	for _, m := range machines {
		m.start()
	}
}

func stopAll(machines ...*machine) {
	var all sync.WaitGroup
	for _, m := range machines {
		all.Go(m.stop)
	}
	all.Wait()
}
