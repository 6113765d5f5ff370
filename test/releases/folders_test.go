package releases

import "testing"

// stored is a way in which release 1 wrote folders.
type stored struct {
	name    string
	flags   []string // of prime init
	plain   bool     // the replicas are in a program whose application has no snapshots
	heavy   bool     // as many updates at once as a cluster has to take
	stopped bool     // all replicas at last, instead of killed
	always  bool     // in an ordinary run, too
}

// TestFolders: today's program opens the folders that release 1 wrote until its replicas were killed all at once, or
// stopped. Everything that was acknowledged is there in its place, and ordering goes on, also in the next epoch.
func TestFolders(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, s := range []stored{
		{name: "killed", always: true},
		{name: "stopped", stopped: true},
		{name: "without snapshots", plain: true, always: true},
		{name: "n=6", flags: []string{"--k", "1"}},
		{name: "signing clients", flags: []string{"--auth", "client"}},
		{name: "threshold signatures", flags: []string{"--proof", "bls"}},
		{name: "heavy load", heavy: true},
	} {
		t.Run(s.name, func(t *testing.T) {
			if !s.always && !every() {
				t.Skip(onlyEvery)
			}
			c := newCluster(t, release1, s.flags...)
			if s.plain {
				c.program = []string{"replica"}
				c.application("echo")
			}
			atOnce, count := 4, 150
			if s.heavy {
				atOnce, count = 512, 10_000
			} else {
				c.set("checkpoint_ordinals", "64")
			}
			c.start(release1, c.all...)
			client := c.client(release1, atOnce, 300)
			client.more(count)
			c.kill(1) // the leader, so that there is a view change in the logs
			client.more(count)
			c.start(release1, 1)
			client.more(count)
			if s.stopped {
				c.stop(c.all...)
			} else {
				c.kill(c.all...)
			}
			before := len(client.updates())
			c.install(c.all...)
			c.start(today, c.all...)
			client.more(count)
			c.renew()
			client.more(count)
			acknowledged := client.end()
			c.check(acknowledged)
			t.Logf("%d updates were acknowledged by release 1, and %d by this one", before, len(acknowledged)-before)
		})
	}
}
