package succession

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// snapshotFault is what is wrong with the snapshots of an application.
type snapshotFault int32

const (
	noSnapshotFault snapshotFault = iota
	writeFails
	writePanics
	snapshotFails
	snapshotMissing
	snapshotDiffers
	writeIsSlow
)

// fragile is a counter whose snapshots can fail, and that has a version.
type fragile struct {
	id    int
	count uint64
	on    *trialCluster
}

func (a *fragile) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(app.Record) []byte {
		a.count++
		return fmt.Append(nil, a.count)
	}).Deliver(batch)
}

func (a *fragile) NewestVersion() int      { return int(a.on.newestVersion.Load()) }
func (*fragile) Version(int, uint64) error { return nil }

func (a *fragile) Restore(from io.Reader) error {
	text, err := io.ReadAll(from)
	if err == nil {
		_, err = fmt.Sscan(string(text), &a.count)
	}
	return err
}

func (a *fragile) Snapshot() (app.Snapshot, error) {
	a.on.snapshots.Add(1)
	text := fmt.Sprintln(a.count)
	if skips := a.on.skips.Load(); skips != nil && (*skips)(a.id) {
		return nil, app.ErrNoSnapshot
	}
	switch fault := snapshotFault(a.on.faults[a.id].Load()); fault {
	case writeFails, writePanics:
		return unwritable(fault), nil
	case snapshotFails:
		return nil, errors.New("the index is locked")
	case snapshotMissing:
		return nil, fmt.Errorf("%w: it is being compacted", app.ErrNoSnapshot)
	case snapshotDiffers:
		text += fmt.Sprint(a.id)
	case writeIsSlow:
		return slow{app.Bytes([]byte(text))}, nil
	}
	return app.Bytes([]byte(text)), nil
}

type slow struct{ app.Snapshot }

func (s slow) WriteTo(w io.Writer) (int64, error) {
	vtime.Elapse(4 * time.Second)
	return s.Snapshot.WriteTo(w)
}

type unwritable snapshotFault

func (unwritable) Release() {}

func (u unwritable) WriteTo(io.Writer) (int64, error) {
	if snapshotFault(u) == writePanics {
		panic("index out of range")
	}
	return 0, errors.New("unsupported value: NaN")
}

// limitedDisk is a file system whose free space a test can set.
type limitedDisk struct {
	*memfs.FS
	nearlyFull atomic.Bool
}

func (d *limitedDisk) Space(dir string) (vfs.Capacity, error) {
	c, err := d.FS.Space(dir)
	if d.nearlyFull.Load() {
		c.Free = 1 << 20
	}
	return c, err
}

// trialCluster is a cluster whose replicas can be made unable to carry out a change.
type trialCluster struct {
	fixture[app.Application]
	disk  *limitedDisk
	conn  *client.Client
	count int // of updates

	faults                   [8]atomic.Int32 // snapshotFault, by replica
	newestVersion, snapshots atomic.Int32
	skips                    atomic.Pointer[func(id int) bool] // whether a call of Snapshot returns app.ErrNoSnapshot
}

func runTrial(t *testing.T, test func(*trialCluster), options ...primetest.Option) {
	runTrialAs(t, func(a *fragile) (app.Application, error) { return a, nil }, test, options...)
}

// runTrialAs is runTrial for replicas whose applications are made from a fragile one.
func runTrialAs(t *testing.T, wrap func(*fragile) (app.Application, error), test func(*trialCluster),
	options ...primetest.Option) {
	c := &trialCluster{disk: &limitedDisk{FS: memfs.New(root)}}
	c.disk.SegmentBytes = 64 << 10
	inVirtualTime(t, newLAN(), c.disk, func(t *testing.T) {
		newApp := func(id int) (app.Application, error) { return wrap(&fragile{id: id, on: c}) }
		c.t = t // wrap may use it
		c.fixture = newFixture(t, newApp, options...)
		c.conn = c.Client()
		test(c)
	})
}

func (c *trialCluster) breakSnapshots(fault snapshotFault, ids ...int) {
	for _, id := range ids {
		c.faults[id].Store(int32(fault))
	}
}

// setQuota fails all operations that need space at paths that contain one of the texts, although the disk has space.
func (c *trialCluster) setQuota(texts ...string) {
	c.disk.SetHook(func(op memfs.Op) error {
		if op.Grows && slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(op.Path, text) }) {
			return syscall.EDQUOT
		}
		return nil
	})
}

// wantOrdering checks that the cluster executes an update, and has lost none.
func (c *trialCluster) wantOrdering() {
	c.t.Helper()
	r, err := c.conn.Submit(c.limit(time.Minute), []byte("add"))
	c.must(err)
	if c.count++; string(r.Value) != fmt.Sprint(c.count) {
		c.t.Fatalf("update %d has the result %s", c.count, r.Value)
	}
}

// sign writes a change to changeFile.
func (c *trialCluster) sign(edits config.Edits) *reconfig.Document {
	c.t.Helper()
	_, d := c.fixture.sign(manage.Change{Edits: edits})
	return d
}

func (c *trialCluster) submit(absent ...int) error {
	manager, _ := c.Operator()
	_, err := manager.SubmitWithout(c.t.Context(), changeFile, absent...)
	return err
}

// wantRefusal submits the change, which must fail with some texts and leave the cluster working.
func (c *trialCluster) wantRefusal(texts ...string) string {
	c.t.Helper()
	err := c.submit()
	for _, text := range append(texts, "nothing has changed") {
		if !errors.Is(err, manage.ErrUnavailable) || !strings.Contains(err.Error(), text) {
			c.t.Fatalf("got %v, want a refusal with %q", err, text)
		}
	}
	c.wantOrdering()
	for _, id := range c.IDs() {
		if s := c.Replica(id).Status(); s.Epoch != 1 || s.State != "running" {
			c.t.Fatalf("after the refusal, r%d is %s in epoch %d", id, s.State, s.Epoch)
		}
	}
	return err.Error()
}

func (c *trialCluster) waitWarning(id int, name, text string) {
	c.t.Helper()
	c.Wait(fmt.Sprintf("the warning %s of r%d with %q", name, id, text), func() bool {
		return slices.ContainsFunc(c.Replica(id).Status().Troubles, func(w prime.Trouble) bool {
			return w.Name == name && strings.Contains(w.Text, text)
		})
	})
}

func (c *trialCluster) waitSecondEpoch() {
	c.t.Helper()
	c.Wait("all replicas to run epoch 2", func() bool {
		return !slices.ContainsFunc(c.IDs(), func(id int) bool {
			s := c.Replica(id).Status()
			return s.Epoch != 2 || s.State != "running"
		})
	})
	c.wantOrdering()
}

// vote asks one replica for its vote, as any holder of a signed change can.
func (c *trialCluster) vote(id int, d *reconfig.Document) (reconfig.Vote, error) {
	conn := c.dial(id)
	defer conn.Close()
	return conn.Vote(c.t.Context(), d)
}

func (c *trialCluster) dial(id int) *operator.Conn {
	r, _ := c.Config().Replica(id)
	conn, err := operator.Dial(c.t.Context(), r.ClientAddress, r.PublicKey, c.ClientKey())
	c.must(err)
	return conn
}

func (c *trialCluster) editNode(id int, edit func(*config.Node)) {
	testcluster.Edit(c.t, c.Dir(id), func(_ *config.Cluster, n *config.Node) { edit(n) })
	c.Restart(id)
	c.WaitConverged()
}
