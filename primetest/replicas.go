package primetest

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/byzantine"
	"github.com/primebft/prime/internal/lab/intercept"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/attack"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/storage/file"
	"github.com/primebft/prime/transport"
)

// member is a replica across restarts. Its peer address identifies it, because reconfigurations can change its ID.
type member struct {
	peerAddress, clientAddress string
	dir, appDir                string
	run                        atomic.Pointer[run] // the current or last one; its replica is nil before the first
}

// run is a replica from its start until it is killed.
type run struct {
	replica   *prime.Replica
	app       app.Application
	killed    atomic.Bool
	attack    atomic.Pointer[attack.Behaviour] // nil: the replica is correct
	behaviour byzantine.Switch
	unhook    func() // removes refuseWrites from the data directory
}

// refuseWrites is the vfs.Hook that keeps a killed replica from changing its files while its goroutines end.
func (r *run) refuseWrites(op vfs.Op) (done func(), err error) {
	if op.Kind.Mutates() && r.killed.Load() {
		return nil, errKilled
	}
	return nil, nil
}

// up reports whether the replica runs.
func (r *run) up() bool {
	if r.replica == nil || r.killed.Load() {
		return false
	}
	return !chans.Closed(r.replica.Done())
}

func (c *Cluster[A]) addMember(r config.Replica, dir string) {
	m := &member{peerAddress: r.PeerAddress, clientAddress: r.ClientAddress, dir: dir,
		appDir: filepath.Join(c.root, fmt.Sprint("app", len(c.all)+1))}
	m.run.Store(new(run))
	c.all = append(c.all, m)
}

// listed returns the members that a configuration lists, by ID.
func (c *Cluster[A]) listed(cfg config.Cluster) (members []*member) {
	for _, r := range cfg.Replicas {
		i := slices.IndexFunc(c.all, func(m *member) bool { return m.peerAddress == r.PeerAddress })
		members = append(members, c.all[i])
	}
	return members
}

func (c *Cluster[A]) member(id int) *member {
	c.t.Helper()
	members := *c.members.Load()
	if id < 1 || id > len(members) {
		c.t.Fatalf("primetest: there is no replica %d; use an ID from 1 to %d", id, len(members))
	}
	return members[id-1]
}

// Kill stops a replica like kill -9: it sends nothing more to its peers, and writes nothing more to its data
// directory. Its application is then closed, if it is an [io.Closer]. Kill has no effect on a replica that is down.
func (c *Cluster[A]) Kill(id int) {
	c.t.Helper()
	c.kill(c.member(id))
}

func (c *Cluster[A]) kill(m *member) {
	c.t.Helper()
	r := m.run.Load()
	if r.replica == nil || r.killed.Swap(true) {
		return
	}
	_ = r.replica.CloseNow() // it may report the writes that its disk has refused
	r.unhook()
	s := r.replica.Status()
	if r.attack.Load() == nil {
		c.reached = max(c.reached, s.Ordinal)
	}
	c.closeApp(fmt.Sprint("r", s.Replica), r.app)
}

// Restart starts a replica with its files and a new application, after killing it if it runs. The replica is then no
// longer Byzantine, but its cut links stay cut. Restart does not wait for it to catch up; [Cluster.WaitConverged] does.
func (c *Cluster[A]) Restart(id int) {
	c.t.Helper()
	c.Kill(id)
	c.start(c.member(id), id)
}

// LoseDisk kills a replica, empties its application's directory, and deletes all its files except its configuration and
// identity key. After [Cluster.Restart], the replica rotates its session key, which starts a new epoch, and fetches the
// state from its peers. That needs a quorum of other replicas.
func (c *Cluster[A]) LoseDisk(id int) {
	c.t.Helper()
	m := c.member(id)
	c.Config() // this replica may be the only one that has the newest
	c.kill(m)
	testcluster.EraseState(c.t, m.dir)
	c.check(vfs.RemoveAll(m.appDir), fmt.Sprintf("delete the files of r%d", id))
}

func (c *Cluster[A]) start(m *member, id int) {
	c.t.Helper()
	name := fmt.Sprint("r", id)
	cfg, err := prime.LoadConfig(m.dir)
	c.check(err, "start "+name)
	r := &run{app: c.openApp(id, m.appDir)}
	peers, clients := c.listen(m.peerAddress), c.listen(m.clientAddress)
	logger := c.log.loggerUntil(name, &r.killed)
	options := slices.Concat([]prime.Option{prime.WithLogger(logger), prime.WithoutControlSocket()}, c.settings.replica,
		[]prime.Option{
			prime.WithListeners(peers, clients), intercept.Disk(disk{}),
			intercept.RotationPause(time.Nanosecond), // a replica may lose its disk twice in one test
			prime.WithWrappedTransport(func(t transport.Transport) (transport.Transport, error) {
				return c.network.attach(t, m.peerAddress, &r.killed), nil
			}),
			intercept.Core(r.behaviour.Wrap),
		})
	r.unhook = vfs.Intercept(m.dir, r.refuseWrites)
	if r.replica, err = prime.Open(cfg, r.app, options...); err != nil {
		r.unhook()
		c.closeApp(name, r.app)
		c.check(err, "start "+name)
	}
	m.run.Store(r)
}

// listen opens a reserved port.
func (c *Cluster[A]) listen(address string) net.Listener {
	c.t.Helper()
	ctx, cancel := c.context()
	defer cancel()
	l, err := testcluster.Listen(ctx, address)
	c.check(err, "listen on "+address)
	return l
}

var errKilled = errors.New("the test has killed this replica")

// disk is the real file system. It skips the log's syncs, which only a power loss would reveal, so that a busy disk
// does not slow tests down.
type disk struct{ file.System }

// Create implements file.Disk.
func (d disk) Create(path string) (file.File, error) { return d.wrap(d.System.Create(path)) }

// Open implements file.Disk.
func (d disk) Open(path string) (file.File, error) { return d.wrap(d.System.Open(path)) }

// Reserve implements file.Disk.
func (disk) Reserve(path string, size int64) error {
	f, err := vfs.OpenWith(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Close())
}

// SyncDir implements file.Disk.
func (disk) SyncDir(string) error { return nil }

func (d disk) wrap(f file.File, err error) (file.File, error) {
	if err != nil {
		return nil, err
	}
	return diskFile{f.(file.LargeFile)}, nil
}

type diskFile struct{ file.LargeFile }

// Sync implements file.File.
func (diskFile) Sync() error { return nil }
