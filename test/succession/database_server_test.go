package succession

import (
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/vtime"
)

// crashed executes "a" and "b". The server of a replica or follower then crashes, and loses "b".
func (c *storedCluster) crashed(id int) *dbServer {
	s := &c.servers[id]
	c.submit("a")
	c.wantState(id, "a")
	s.sync()
	c.submit("b")
	c.wantState(id, "ab")
	s.crash()
	return s
}

// wantRepaired checks that r2 has applied nothing to its damaged state, and that it catches up. Behind the socket, that
// needs no restart.
func (c *storedCluster) wantRepaired(host hosting, state string) {
	c.t.Helper()
	vtime.Elapse(10 * time.Second)
	if err := c.failure(2); err != nil {
		if got := c.servers[2].state(); host != wrapped || got != "a" || !strings.Contains(err.Error(), "restart") {
			c.t.Fatalf("r2 has stopped with the state %q: %v", got, err)
		}
		c.Kill(2)
		c.Restart(2)
	}
	c.submit("z")
	c.wantState(2, state+"z")
	answer, err := c.Replica(2).Query(c.limit(), nil)
	if string(answer.Value) != state+"z" || host != wrapped && c.servers[2].clears > 1 {
		c.t.Errorf("after %d calls of Clear, r2 answers %q, %v", c.servers[2].clears, answer.Value, err)
	}
}

// TestServerIsDownDuringApply: the error stops the replica or its application, and a restart repairs the database.
func TestServerIsDownDuringApply(t *testing.T) {
	runStored(t, []hosting{embedded, atSocket}, func(c *storedCluster, _ hosting) {
		s := c.crashed(2)
		c.submit("c")
		if c.failure(2) == nil {
			c.t.Fatal("r2 does not stop")
		}
		c.Kill(2)
		s.start()
		c.Restart(2)
		c.wantState(2, "abc")
	})
}

// TestServerIsBackBeforeApply: a connection pool reconnects by itself, so no call fails.
func TestServerIsBackBeforeApply(t *testing.T) {
	runStored(t, []hosting{embedded, atSocket, wrapped}, func(c *storedCluster, host hosting) {
		c.crashed(2).start()
		c.submit("c")
		c.wantRepaired(host, "abc")
	})
}

func TestServerIsBackBeforeAQuery(t *testing.T) {
	runStored(t, []hosting{embedded, atSocket, wrapped}, func(c *storedCluster, host hosting) {
		c.crashed(2).start()
		if answer, err := c.Replica(2).Query(c.limit(), nil); err == nil && string(answer.Value) != "ab" {
			c.t.Errorf("r2 answers %q", answer.Value)
		}
		c.submit("c")
		c.wantRepaired(host, "abc")
	})
}

// TestServerIsDownDuringAQuery: the query waits for the server, and stops nothing.
func TestServerIsDownDuringAQuery(t *testing.T) {
	runStored(t, []hosting{embedded, atSocket}, func(c *storedCluster, _ hosting) {
		s := &c.servers[2]
		c.submit("a")
		s.sync()
		s.crash()
		time.AfterFunc(5*time.Second, s.start)
		if answer, err := c.Replica(2).Query(c.limit(), nil); string(answer.Value) != "a" || c.failure(2) != nil {
			c.t.Errorf("r2 answers %q, %v", answer.Value, err)
		}
	})
}

// TestServerFailsOverDuringApply: the loss follows the call of Position, so only the transaction can notice it.
func TestServerFailsOverDuringApply(t *testing.T) {
	runStored(t, []hosting{embedded, atSocket}, func(c *storedCluster, host hosting) {
		s := &c.servers[2]
		c.submit("a")
		s.sync()
		c.submit("b")
		c.must(s.with(func() { s.failsOver = true }))
		c.submit("c")
		c.wantRepaired(host, "abc")
	})
}

func TestServerOfAFollower(t *testing.T) {
	for _, query := range []bool{false, true} {
		runStored(t, []hosting{embedded}, func(c *storedCluster, _ hosting) {
			f, _ := c.Follower()
			c.crashed(0).start()
			if query {
				if answer, err := f.Query(c.limit(), nil); err == nil && string(answer.Value) != "ab" {
					c.t.Errorf("the follower answers %q", answer.Value)
				}
			}
			c.submit("c")
			if got := c.servers[0].state(); got != "a" && got != "abc" {
				c.t.Fatalf("the follower has %q", got)
			}
			c.RestartFollower(f)
			c.wantState(0, "abc")
		})
	}
}
