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
	c := newCluster(t, latest)
	c.application("socket")
	application, following := latest.program(t, "app-socket"), latest.program(t, "follower")
	applications := map[int]*proctest.Process{}
	attach := func(id int) {
		applications[id] = spawn(t, application, filepath.Join(c.DirOf(id), "app.sock"),
			filepath.Join(c.DirOf(id), "words"))
	}
	c.start(latest, c.IDs...)
	for _, id := range c.IDs {
		attach(id)
	}
	l := c.startLoad()
	follower := spawn(t, following, filepath.Join(c.Dir, config.ClusterFile), c.ClientKey())
	type progress struct {
		status
		Verified uint64
	}
	await := func(what string, reached func(progress) bool) {
		follower.WaitLines(what, func(lines []string) bool {
			return slices.ContainsFunc(parsed[progress](t, lines), reached)
		})
	}
	l.upgrade(func(id int) {
		applications[id].Kill() // the example ends with its replica, but only if it has attached
		attach(id)
		ordinal := c.status(id%len(c.IDs) + 1).Ordinal
		await(fmt.Sprint("ordinal ", ordinal), func(p progress) bool { return p.Ordinal >= ordinal })
	})
	l.reconfigure("limits.sessions=20000")
	changed := c.status(1).Ordinal
	l.more()
	c.backUp()
	await("a verified checkpoint of epoch 2", func(p progress) bool { return p.Epoch == 2 && p.Verified > changed })
	l.reconfigure(raise)
	follower.WaitText("needs a later version of Prime")
	l.end()
	fresh := c.client(latest, 4, 17) // from the cluster.toml after the raise
	fresh.more(20)
	c.check(fresh.end())
	seen := parsed[progress](t, follower.Lines())
	digests := c.follow(seen[len(seen)-1].Ordinal, nil)
	for _, p := range seen {
		if digests[p.Ordinal].Epoch > 2 {
			t.Fatalf("the follower has applied ordinal %d, which follows the raise", p.Ordinal)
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
	l := c.startLoad()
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

// load is a client and a proxy of the latest release, which submit updates to a cluster.
type load struct {
	cluster *replicas
	client  *submitter
	caller  *caller
}

func (c *replicas) startLoad() load {
	c.t.Helper()
	return load{c, c.client(latest, 4, 16), c.proxy(latest)}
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
