package succession

import (
	"context"
	"crypto/ed25519"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/intercept"
	"github.com/primebft/prime/internal/lab/outcomecheck"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

var printLogs = flag.Bool("logs", false, "print the logs of all parties in the year and the enumeration")

// deployment is a secure cluster that is operated as the manual says. Unlike primetest, it never updates a party's
// files, and it tracks the replicas that a forced change adds.
type deployment struct {
	equipment
	t        *testing.T
	network  *divertedNetwork
	approved config.Cluster // by the operator, in the last change that it submitted
	disk     *memfs.FS
	servers  []*deployedReplica // by ID-1
	first    dirFiles           // the operator's directory in epoch 1
	manager  manage.Cluster
	operator ed25519.PrivateKey
	shared   ed25519.PrivateKey // may write and read; all clients and followers use it
	epoch    uint32
	dirs     int
	outcomes *outcomecheck.Checker
}

// equipment describes the machines of a deployment.
type equipment struct {
	devices   bool // hold the identity keys
	databases bool // hold the application's state
	sites     bool // one for each replica, which the network can cut off
}

type deployedReplica struct {
	*prime.Replica
	listed   config.Replica
	dir      string
	archive  dirFiles               // the keys that were saved at its installation
	database *counterDatabase       // nil before the first start, and without equipment.databases
	replayer *outcomecheck.Replayer // not nil if it is Byzantine
}

// dirFiles is the content of a directory, by relative path.
type dirFiles map[string][]byte

// checkedCounter is a counter that answers countQuery, and reports other updates to the checker.
type checkedCounter struct {
	counter
	outcomes *outcomecheck.Checker
}

const countQuery = "count"

func (a *checkedCounter) Query(payload []byte) ([]byte, bool) {
	count := make([]byte, 8)
	_, _ = a.ReadAt(count, 0)
	return count, string(payload) == countQuery
}

func (a *checkedCounter) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		result, isQuery := a.Query(r.Payload)
		if !isQuery {
			result = a.counter.Deliver([]app.Record{r})[0]
			a.outcomes.Execute(r, result)
		}
		return result
	}).Deliver(batch)
}

// deploy runs a test with n replicas.
func deploy(t *testing.T, n int, configure func(*config.Cluster), test func(*deployment)) {
	deployOn(t, equipment{}, n, configure, test)
}

func deployOn(t *testing.T, e equipment, n int, configure func(*config.Cluster), test func(*deployment)) {
	if e.devices {
		installDeviceHelper(t)
	}
	network, disk := newDivertedNetwork(newLAN()), memfs.New(root)
	disk.SegmentBytes = 64 << 10
	inVirtualTime(t, network, disk, func(t *testing.T) {
		d := &deployment{equipment: e, t: t, network: network, disk: disk, operator: client.NewKey(),
			shared: client.NewKey(), epoch: 1}
		size, err := group.ForSize(n)
		d.must(err)
		d.outcomes = outcomecheck.New()
		var devices []*config.Device
		c := testcluster.New(t, testcluster.Options{F: size.F(), K: size.K(), Dir: root + "/cluster",
			Configure: func(c *config.Cluster, node *config.Node) {
				c.Secure(client.PublicKey(d.shared))
				c.Readers, c.Limits = c.Clients, config.PresetLocal.Limits(n)
				configure(c)
				if c.Reset == config.ResetAutomatic {
					node.Storage.Mode = config.StorageEphemeral
				}
				devices = d.listDevices(c)
			}})
		for i, device := range devices {
			d.installDevice(c.ReplicaDir(i+1), device)
		}
		c.InstallOperator(d.operator)
		all := d.read(c.Dir)
		d.first = dirFiles{config.ClusterFile: all[config.ClusterFile], reconfig.OperatorsFile: all[reconfig.OperatorsFile]}
		d.manager, d.approved = d.managerWith(d.first), c.Config
		defer d.stopAll()
		for _, r := range c.Config.Replicas {
			dir := c.ReplicaDir(r.ID)
			d.servers = append(d.servers, &deployedReplica{listed: r, dir: dir, archive: d.read(dir)})
			d.start(d.servers[r.ID-1])
		}
		d.settle()
		test(d)
	})
}

func (d *deployment) must(err error) {
	if d.t.Helper(); err != nil {
		d.t.Fatalf("epoch %d: %v", d.epoch, err)
	}
}

// context limits a call to the default timeout of a client.
func (d *deployment) context() context.Context {
	ctx, cancel := context.WithTimeout(d.t.Context(), 30*time.Second)
	context.AfterFunc(ctx, cancel)
	return ctx
}

func partyLogger(name string) *slog.Logger {
	if *printLogs {
		return slog.New(slog.NewTextHandler(os.Stdout, nil)).With("party", filepath.Base(name))
	}
	return slog.New(slog.DiscardHandler)
}

func (d *deployment) newApp() app.Application { return d.appOf(new(deployedReplica)) }

func (d *deployment) appOf(s *deployedReplica) app.Application {
	if !d.databases {
		return &checkedCounter{outcomes: d.outcomes}
	}
	if s.database == nil {
		s.database = &counterDatabase{outcomes: d.outcomes}
	}
	return app.Durable(s.database)
}

func (d *deployment) operators() manage.Operators {
	return manage.Operators(testcluster.Operators(d.operator))
}

func (d *deployment) managerWith(files dirFiles) manage.Cluster {
	return manage.Cluster{Dir: d.install(d.newPath("operator"), files), Log: partyLogger("operator"),
		Confirm: func(string, manage.Plan) error { return nil }}
}

func (d *deployment) newPath(name string) string {
	d.dirs++
	return fmt.Sprint(root, "/", name, "-", d.dirs)
}

func (d *deployment) read(dir string) dirFiles {
	files := dirFiles{}
	for _, path := range d.disk.Files() {
		if name, err := filepath.Rel(dir, path); err == nil && filepath.IsLocal(name) {
			files[name] = d.disk.Bytes(path)
		}
	}
	return files
}

// install replaces a directory, and returns its path.
func (d *deployment) install(dir string, files dirFiles) string {
	d.must(vfs.RemoveAll(dir))
	for name, content := range files {
		path := filepath.Join(dir, name)
		d.must(vfs.MkdirAll(filepath.Dir(path), 0o700))
		d.must(vfs.WriteFile(path, content, 0o600))
	}
	return dir
}

func (d *deployment) load(s *deployedReplica) config.Config {
	cfg, err := prime.LoadConfig(s.dir)
	d.must(err)
	return cfg
}

func (d *deployment) start(s *deployedReplica, options ...prime.Option) {
	d.t.Helper()
	// A day lasts seconds, so the pause between two rotations shrinks too.
	options = append(options, intercept.RotationPause(time.Millisecond), prime.WithoutControlSocket(),
		prime.WithLogger(partyLogger(s.dir)))
	if s.replayer != nil {
		port, err := s.replayer.Listen(s.listed.ClientAddress, func() (ed25519.PrivateKey, error) {
			cfg, err := prime.LoadConfig(s.dir)
			return cfg.Key, err
		})
		d.must(err)
		options = append(options, s.replayer.Option(), prime.WithListeners(nil, port))
	}
	var err error
	open := func() { s.Replica, err = prime.Open(d.load(s), d.appOf(s), options...) }
	if d.sites {
		d.network.at(s.site(), open, s.listed.PeerAddress, s.listed.ClientAddress)
	} else {
		open()
	}
	d.must(err)
}

func (s *deployedReplica) site() site { return site(s.listed.PeerAddress) }

func (s *deployedReplica) stop() {
	if s.Replica != nil {
		_ = s.CloseNow() // it reports unfinished updates
		s.Replica = nil
	}
}

func (d *deployment) stopAll() {
	for _, s := range d.servers {
		s.stop()
	}
}

// settle waits until all started replicas run in the expected epoch.
func (d *deployment) settle() {
	d.t.Helper()
	for _, s := range d.servers {
		if s.Replica == nil {
			continue
		}
		wait.For(d.t, func() error {
			d.must(s.Err())
			if at := s.Status(); at.Epoch != d.epoch || at.Health.Condition != "ok" || len(at.Blacklist) > 0 {
				return fmt.Errorf("r%d is %s in epoch %d, want %d; health: %+v; proven faulty: %v", s.listed.ID, at.State,
					at.Epoch, d.epoch, at.Health, at.Blacklist)
			}
			return nil
		})
	}
}

// rotate is prime recover.
func (d *deployment) rotate(s *deployedReplica) {
	d.t.Helper()
	s.stop()
	d.must(prime.Forget(d.load(s), "rejuvenation"))
	d.epoch++
	d.start(s)
	d.settle()
}

func (d *deployment) change(by manage.Cluster, change manage.Change) {
	d.t.Helper()
	r, err := by.Reconfigure(d.context(), change, d.operator)
	d.must(err)
	d.approved = r.Next
	d.epoch++
	d.settle()
}

// sign writes a change into a new file.
func (d *deployment) sign(change manage.Change) (file string, plan manage.Plan) {
	d.t.Helper()
	change.Out = d.newPath("change")
	r, err := d.manager.Reconfigure(d.context(), change, d.operator)
	d.must(err)
	return change.Out, r.Plan
}

// newMachine creates keys for the ID and the addresses of r, or for new addresses if r has none.
func (d *deployment) newMachine(r config.Replica) *deployedReplica {
	var err error
	if r.PeerAddress == "" {
		r, err = testcluster.Addresses(r.ID)
		d.must(err)
	}
	s := &deployedReplica{dir: d.newPath(fmt.Sprint("r", r.ID))}
	s.listed, _, err = config.KeygenIn(d.newDevice(), s.dir,
		config.Replica{ID: r.ID, PeerAddress: r.PeerAddress, ClientAddress: r.ClientAddress}, nil)
	d.must(err)
	return s
}

// join is prime join --running.
func (d *deployment) join(s *deployedReplica, next config.Cluster) {
	testcluster.Join(d.t, s.dir, next, config.Local(), testcluster.Operators(d.operator))
	s.archive = d.read(s.dir)
}

// commit starts new machines in place of the replicas with their IDs, and submits the change that names them.
func (d *deployment) commit(file string, plan manage.Plan, added ...*deployedReplica) {
	d.t.Helper()
	for _, s := range added {
		old := d.servers[s.listed.ID-1]
		defer old.stop()
		if old.listed.PeerAddress == s.listed.PeerAddress {
			old.stop()
		}
		d.servers[s.listed.ID-1] = s
		d.join(s, plan.Next)
		d.start(s)
	}
	_, err := d.manager.Submit(d.context(), file)
	d.must(err)
	d.approved = plan.Next
	d.epoch++
	d.settle()
}
