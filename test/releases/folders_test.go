package releases

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

// stored is a way in which a release wrote folders.
type stored struct {
	by      *release
	name    string
	flags   []string // of prime init
	plain   bool     // the replicas are in a program whose application has no snapshots
	overlay bool     // it is the only path between the replicas
	heavy   bool     // as many updates at once as a cluster has to take
	stopped bool     // all replicas at last, instead of killed
	always  bool     // in an ordinary run, too
}

// TestFolders: today's program opens the folders that a release wrote until its replicas were killed all at once, or
// stopped. Everything that was acknowledged is there in its place, and ordering goes on, also under the newest rules.
func TestFolders(t *testing.T) {
	signing := []string{"--auth", "client"}
	for _, s := range []stored{
		{by: release1, name: "killed", always: true},
		{by: release1, name: "stopped", stopped: true},
		{by: release1, name: "without snapshots", plain: true, always: true},
		{by: release1, name: "n=6", flags: []string{"--k", "1"}},
		{by: release1, name: "signing clients", flags: signing},
		{by: release1, name: "threshold signatures", flags: []string{"--proof", "bls"}},
		{by: release1, name: "heavy load", heavy: true},
		{by: release2, name: "stopped", stopped: true, always: true},
		{by: release2, name: "n=6", flags: []string{"--k", "1"}, stopped: true},
		{by: release3, name: "stopped", stopped: true, always: true},
		{by: release3, name: "overlay", overlay: true, stopped: true},
		{by: release4, name: "signing clients", flags: signing, stopped: true, always: true},
		{by: release5, name: "signing clients", flags: signing, stopped: true, always: true},
		{by: release6, name: "signing clients", flags: signing, stopped: true, always: true},
		{by: release7, name: "signing clients", flags: signing, stopped: true, always: true},
		{by: release8, name: "killed", always: true},
		{by: latest, name: "killed", always: true},
	} {
		t.Run(s.by.name+"/"+s.name, func(t *testing.T) {
			if !s.always && !every() {
				t.Skip(onlyEvery)
			}
			s.writeAndOpen(t)
		})
	}
}

func (s stored) writeAndOpen(t *testing.T) {
	c := newCluster(t, s.by, s.flags...)
	if s.plain {
		c.program = []string{"replica"}
		c.application("echo")
	}
	var nodes []*proctest.Process
	if s.overlay {
		c.createOverlay(s.by)
		nodes = c.startOverlay(s.by, s.by)
	}
	atOnce, count := 4, 150
	if s.heavy {
		atOnce, count = 512, 10_000
	} else {
		c.Set("checkpoint_ordinals", "64")
	}
	c.start(s.by, c.IDs...)
	client := c.client(s.by, atOnce, 300)
	client.more(count)
	c.Kill(1) // the leader, so that there is a view change in the logs
	client.more(count)
	c.start(s.by, 1)
	client.more(count)
	if s.stopped {
		c.Stop(c.IDs...)
	} else {
		c.Kill(c.IDs...)
	}
	for _, node := range nodes {
		node.Kill()
	}

	c.install(c.IDs...)
	if s.overlay {
		c.startOverlay(today, today)
	}
	c.start(today, c.IDs...)
	for _, name := range []string{"started", "application.json"} { // releases 1 to 4 wrote no checksums
		if text, err := os.ReadFile(filepath.Join(c.DirOf(2), name)); !bytes.Contains(text, []byte(`"crc32c"`)) {
			t.Errorf("%s was not migrated: %q, %v", name, text, err)
		}
	}
	client.more(count) // it repeats the updates that were in flight, which the stored sessions must recognize
	acknowledged := client.end()
	client = c.client(today, atOnce, 300)
	client.more(count)
	c.finishUpgrade(client, acknowledged...)
}
