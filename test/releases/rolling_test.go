package releases

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
)

// TestUpgradeWithPrograms: a client, a proxy, a follower and socket applications of the latest release work throughout
// a rolling upgrade and a reconfiguration under load, with the default settings. The follower gets the replicas'
// stream, and verifies a later checkpoint. After the raise of the protocol version it asks for an upgrade, and gets
// no later record. The other programs continue.
func TestUpgradeWithPrograms(t *testing.T) {
	c, attach := startWithSockets(t)
	l, follower := c.startLoad(latest), c.follower(latest)
	l.upgrade(func(id int) {
		attach(id)
		follower.reach(c.status(id%len(c.IDs) + 1).Ordinal)
	})
	l.reconfigure("limits.sessions=20000")
	changed := c.status(1).Ordinal
	l.more()
	c.backUp()
	follower.await("a verified checkpoint of epoch 2",
		func(p followed) bool { return p.Epoch == 2 && p.Verified > changed })
	l.reconfigure(raise)
	follower.WaitText("needs a later version of Prime")
	l.end()
	fresh := c.client(latest, 4, 17) // from the cluster.toml after the raise
	fresh.more(20)
	c.check(fresh.end())
	follower.check(2)
}

// TestChangesDuringUpgrade: a client, a proxy and a follower of either release cross changes of a setting with 0 to 4
// upgraded replicas, and then a key rotation. Only some of their connections can then stay open.
func TestChangesDuringUpgrade(t *testing.T) {
	for name, r := range map[string]*release{"old programs": latest, "new programs": today} {
		t.Run(name, func(t *testing.T) {
			c, attach := startWithSockets(t)
			l, follower := c.startLoad(r), c.follower(r)
			change := func(id int) {
				l.reconfigure(fmt.Sprint("limits.sessions=", 20000+id))
				follower.reach(c.status(1).Ordinal)
			}
			change(0)
			l.upgrade(func(id int) {
				attach(id)
				today.prime(t, "status", "--dir", c.Dir, "--wait", "--timeout", patience.String())
				change(id)
			})
			rotated := c.status(1).Epoch + 1
			c.Stop(2)
			today.prime(t, "recover", "--dir", c.DirOf(2), "--why", "rejuvenation")
			c.spawn(today, 2)
			attach(2)
			c.WaitEpoch(rotated, c.IDs...)
			l.more()
			follower.reach(c.status(1).Ordinal)
			follower.Kill()
			l.end()
			follower.check(rotated)
		})
	}
}

// startWithSockets starts replicas and socket applications of the latest release. attach restarts an application.
func startWithSockets(t *testing.T) (c *replicas, attach func(id int)) {
	c = newCluster(t, latest)
	c.application("socket")
	application, applications := latest.program(t, "app-socket"), map[int]*proctest.Process{}
	attach = func(id int) {
		if p := applications[id]; p != nil {
			p.Kill() // the example ends with its replica, but only if it has attached
		}
		applications[id] = spawn(t, application, filepath.Join(c.DirOf(id), "app.sock"),
			filepath.Join(c.DirOf(id), "words"))
	}
	c.start(latest, c.IDs...)
	for _, id := range c.IDs {
		attach(id)
	}
	return c, attach
}

// following runs the program follower.
type following struct {
	*proctest.Process
	cluster *replicas
}

// followed is a line of that program.
type followed struct {
	status
	Verified uint64
}

func (c *replicas) follower(r *release) following {
	return following{spawn(c.t, r.program(c.t, "follower"), filepath.Join(c.Dir, config.ClusterFile), c.ClientKey()), c}
}

func (f following) await(what string, reached func(followed) bool) {
	f.WaitLines(what, func(lines []string) bool {
		return slices.ContainsFunc(parsed[followed](f.cluster.t, lines), reached)
	})
}

func (f following) reach(ordinal uint64) {
	f.await(fmt.Sprint("ordinal ", ordinal), func(p followed) bool { return p.Ordinal >= ordinal })
}

// check compares the follower's reads with the replicas' stream, up to the last epoch that it may apply.
func (f following) check(lastEpoch uint32) {
	t := f.cluster.t
	seen := parsed[followed](t, f.Lines())
	digests := f.cluster.follow(seen[len(seen)-1].Ordinal, nil)
	for _, p := range seen {
		if digests[p.Ordinal].Epoch > lastEpoch {
			t.Fatalf("the follower has applied ordinal %d, which follows epoch %d", p.Ordinal, lastEpoch)
		}
		if want := digests[p.Ordinal].Digest; p.Ordinal > 0 && p.Digest != want {
			t.Fatalf("the follower has the digest %s at ordinal %d, want %s", p.Digest, p.Ordinal, want)
		}
	}
	t.Logf("%d reads of the follower were checked", len(seen))
}

// TestUpgradeOfSQLService: a service on the latest release's module sqlite is rebuilt and deployed one replica at a
// time, with the default settings. Operators then raise the protocol version and migrate, and a replica loses its disk.
// A client and a proxy of that release write and read throughout. Each other database resumes at its position, and all
// have every acknowledged row once.
func TestUpgradeOfSQLService(t *testing.T) {
	c := newSQLCluster(t, latest)
	today.program(t, "sql") // before there is load
	c.start(latest, c.IDs...)
	l := c.startLoad(latest)
	l.upgrade(func(int) {})
	c.waitForFormat("1")
	l.reconfigure(raise)
	c.waitForFormat("2")
	c.Kill(2) // it replays its log
	l.more()
	c.start(today, 2)
	today.prime(t, "status", "--dir", c.Dir, "--wait", "--timeout", patience.String())
	l.reconfigure("application_version=1")

	const wiped = 3
	c.Kill(wiped)
	c.Wipe(wiped, config.ClusterFile, config.NodeFile, config.KeyFile, "operators.toml")
	l.more()
	c.spawn(today, wiped)
	c.WaitEpoch(4, c.IDs...) // of its new session key
	today.prime(t, "status", "--dir", c.Dir, "--wait", "--timeout", patience.String())
	c.watchWith(today, 4)
	l.more()
	acknowledged := l.end()
	c.waitForFormat("2")
	c.checkEqualStates(acknowledged)
	for _, id := range c.IDs {
		if len(c.checkRows(id, acknowledged)["audit"]) == 0 {
			t.Errorf("r%d has not migrated", id)
		}
		if id != wiped && slices.Contains(c.Procs[id].Lines(), "cleared") {
			t.Errorf("r%d has rebuilt its database", id)
		}
	}
}

// load is a client and a proxy of one release, which submit updates to a cluster.
type load struct {
	cluster *replicas
	client  *submitter
	caller  *caller
}

func (c *replicas) startLoad(r *release) load {
	c.t.Helper()
	return load{c, c.client(r, 4, 16), c.proxy(r)}
}

// more waits until both have made progress.
func (l load) more() {
	l.cluster.t.Helper()
	l.client.more(20)
	l.caller.more(3)
}

// upgrade follows the manual's rolling upgrade, and calls started after the start of each replica.
func (l load) upgrade(started func(id int)) {
	c := l.cluster
	c.t.Helper()
	for i, id := range c.IDs {
		l.more()
		c.Stop(id)
		l.more()
		c.start(today, id)
		started(id)
		today.prime(c.t, "status", "--dir", c.Dir, "--wait", "--timeout", patience.String())
		if i+1 == len(c.IDs)/2 {
			c.backUp() // a quorum needs equal snapshots from both releases
		}
	}
}

func (l load) reconfigure(setting string) {
	c := l.cluster
	c.t.Helper()
	epoch := c.status(1).Epoch
	c.Change(c.DirOf(1), setting).Must()
	c.WaitEpoch(epoch+1, c.IDs...)
	l.more()
}

// end stops the load, and checks and returns the acknowledged updates.
func (l load) end() []update {
	c := l.cluster
	c.t.Helper()
	direct, proxied := l.client.end(), c.endCaller(l.caller)
	all := slices.Concat(direct, proxied)
	c.check(all)
	c.t.Logf("%d updates of the client and %d of the proxy were checked; longest pause: %v", len(direct), len(proxied),
		longestGap(direct))
	return all
}

// backUp has the replicas make and compare a checkpoint.
func (c *replicas) backUp() {
	c.t.Helper()
	today.prime(c.t, "backup", "--dir", c.Dir, "--key", c.ClientKey(), "--timeout", patience.String(),
		filepath.Join(c.t.TempDir(), "backup"))
}
