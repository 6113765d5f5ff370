package e2e

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
)

// forgetful makes a cluster whose replicas keep the history of few ordinals and make checkpoints often.
func forgetful(t *testing.T, mode, application string, flags ...string) *cluster {
	t.Helper()
	c := newCluster(t, append(flags, "--storage", mode)...)
	c.Set("ordinal_window", "16")
	c.Set("history", "16")
	c.Set("checkpoint_ordinals", "32")
	c.Set("kind", fmt.Sprintf("%q", application))
	return c
}

// proceed submits updates until so many more ordinals are ordered.
func (c *cluster) proceed(ordinals uint64, at ...int) {
	c.t.Helper()
	for until, round := c.status(at[0]).Ordinal+ordinals, 0; c.status(at[0]).Ordinal < until; round++ {
		var streams []*stream
		for _, i := range at {
			s := c.stream(i)
			s.name = fmt.Sprintf("%d.%d from %d", until, round, i)
			s.send(5)
			streams = append(streams, s)
		}
		for _, s := range streams {
			s.end()
		}
	}
}

// back waits until a replica that was away is where the others are, with a stream of the same count and digest, and its application has
// such a state that it makes checkpoints like theirs.
func (c *cluster) back(id int, others ...int) {
	c.t.Helper()
	c.agree(1, append([]int{id}, others...)...)
	wait.Within(c.t, patience, func() error {
		before := c.status(id).Checkpoints
		c.proceed(40, others...)
		s := c.status(id)
		if s.State != "running" {
			c.t.Fatalf("r%d: %+v", id, s)
		}
		if s.Checkpoints.Made > before.Made && s.Checkpoints.Stable > before.Stable {
			return nil
		}
		return fmt.Errorf("r%d has no new stable checkpoint: %+v", id, s)
	})
	c.agree(1, append([]int{id}, others...)...)
}

// TestAwayUntilHistoryIsGone: a replica is away until the others no longer hold what it missed. It comes back by itself: it takes over a
// checkpoint, and `delivered` and `stream_digest` go on as at those who never were away. Killed and started again, it still has them.
func TestAwayUntilHistoryIsGone(t *testing.T) {
	for _, application := range []string{"digest", "store"} {
		t.Run(application, func(t *testing.T) {
			c := forgetful(t, "durable", application)
			c.Start(1, 2, 3, 4)
			c.proceed(10, 1, 4)
			c.agree(1, 1, 2, 3, 4)
			c.Kill(4)
			c.proceed(250, 1, 2, 3)
			c.Start(4)
			c.back(4, 1, 2, 3)
			if s := c.status(4); s.Checkpoints.Restored == 0 {
				t.Errorf("nothing was transferred: %+v", s)
			}
			c.submitAt(4, "back")
			c.Kill(4)
			c.proceed(5, 1, 2, 3)
			c.Start(4)
			c.back(4, 1, 2, 3)
			c.submitAt(4, "back again")
			c.agree(1, 1, 2, 3, 4)
		})
	}
}

// TestLateStart: an ephemeral replica whose first start comes when the others no longer hold the beginning takes part, too.
func TestLateStart(t *testing.T) {
	c := forgetful(t, "ephemeral", "digest", replicasSubmit)
	c.Start(1, 2, 3)
	c.proceed(200, 1, 2, 3)
	c.Start(4)
	c.back(4, 1, 2, 3)
	must(t, "submit", "--dir", c.DirOf(4), "here")
	c.agree(1, 1, 2, 3, 4)
}

// TestSocketApplicationComesLate: the same where the applications are processes of their own: the late one is given the state of the
// others, and goes on counting where they are.
func TestSocketApplicationComesLate(t *testing.T) {
	c := forgetful(t, "ephemeral", "socket", replicasSubmit)
	c.Start(1, 2, 3)
	for i := 1; i <= 3; i++ {
		c.startCounter(i)
	}
	must(t, "submit", "--dir", c.DirOf(1), "word")
	c.proceed(150, 1, 2, 3)
	c.Start(4)
	c.startCounter(4)
	c.back(4, 1, 2, 3)
	c.countWord(4, "2")
}

// startCounter starts examples/app-socket, which counts words, at a replica's socket.
func (c *cluster) startCounter(id int) {
	spawn(c.t, "app-socket", filepath.Join(c.DirOf(id), "app.sock"), filepath.Join(c.DirOf(id), "words.json"))
}

// countWord submits a word at a replica, and checks the count that its application returns.
func (c *cluster) countWord(id int, want string) {
	c.t.Helper()
	out := must(c.t, "submit", "--dir", c.DirOf(id), "--json", "word")
	if got := proctest.Decode[struct{ Result []byte }](c.t, out).Result; string(got) != want {
		c.t.Fatalf("%s, want the result %s", out, want)
	}
}
