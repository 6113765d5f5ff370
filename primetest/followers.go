package primetest

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/sys/vfs"
)

// follower is a follower across restarts.
type follower struct {
	name    string
	cfg     follow.Config
	running *follow.Follower
	kill    func() // of the current run; idempotent
}

// Follower starts a follower with its own key and data directory, whose results can be turned into receipts. For its
// application, newApp gets ID 0 and an empty directory. Follower returns when the application has every acknowledged
// update. Both are closed when the test ends.
func (c *Cluster[A]) Follower() (*follow.Follower, A) {
	c.t.Helper()
	key := c.ClientKey()
	c.clients++
	name := fmt.Sprint("follower", c.clients)
	f := &follower{name: name, cfg: follow.Config{Cluster: c.Config(), Key: key, Receipts: true,
		DataDir: filepath.Join(c.root, name+"-data")}}
	c.followers = append(c.followers, f)
	return c.startFollower(f)
}

// RestartFollower kills a follower as [Cluster.Kill] kills a replica, unless the test has closed it, and closes its
// application. It then starts the follower again with the same key and directories, and waits as [Cluster.Follower]
// does.
func (c *Cluster[A]) RestartFollower(old *follow.Follower) (*follow.Follower, A) {
	c.t.Helper()
	i := slices.IndexFunc(c.followers, func(f *follower) bool { return f.running == old })
	if i < 0 {
		c.t.Fatal("primetest: cannot restart an unknown follower; pass the latest result of Follower or RestartFollower")
	}
	c.followers[i].kill()
	return c.startFollower(c.followers[i])
}

func (c *Cluster[A]) startFollower(f *follower) (*follow.Follower, A) {
	c.t.Helper()
	a, r := c.openApp(0, filepath.Join(c.root, f.name)), new(run)
	r.unhook = vfs.Intercept(f.cfg.DataDir, r.refuseWrites)
	f.cfg.Log = c.log.loggerUntil(f.name, &r.killed)
	ctx, cancel := c.context()
	defer cancel()
	running, err := follow.Open(ctx, f.cfg, a)
	f.running, f.kill = running, func() {
		if r.killed.Swap(true) {
			return
		}
		if running != nil {
			_ = running.Close() // it may report the refused writes
		}
		r.unhook()
		c.closeApp(f.name, a)
	}
	c.t.Cleanup(f.kill)
	c.check(err, "start a follower")
	return running, a
}
