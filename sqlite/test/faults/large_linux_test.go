package faults

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/sqlite"
	"github.com/primebft/prime/sqlite/internal/conversion"
)

var megabytes = flag.Int("megabytes", 6,
	"the size of TestLargeDatabase's rows; below 300, the test lowers the threshold of the conversion")

// thresholdVariable gives the test's service a table for ballast, and has the threshold of the conversion.
const thresholdVariable = "PRIME_TEST_SQL_THRESHOLD"

// addBallast lets the update "ballast" add a thousand distinct rows of 1 KB.
func addBallast(threshold string) {
	conversion.Threshold, _ = strconv.ParseInt(threshold, 10, 64)
	rules.Migrations = slices.Clone(rules.Migrations)
	rules.Migrations[0] += ";\nCREATE TABLE ballast (body TEXT)"
	execute := rules.Execute
	rules.Execute = func(tx *sqlite.Tx, r app.Record) ([]byte, error) {
		if string(r.Payload) != "ballast" {
			return execute(tx, r)
		}
		_, err := tx.Exec(`WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r LIMIT 1000)
			INSERT INTO ballast SELECT printf('%500d%500d', ?, i) FROM r`, int64(r.Ordinal))
		return []byte("added"), err
	}
}

// TestLargeDatabase is TestFaults for a database with a log of rows. It logs the bytes that a replica reads and writes
// per update, and the longest pause of each procedure.
func TestLargeDatabase(t *testing.T) {
	if testing.Short() {
		t.Skip("runs real clusters")
	}
	t.Setenv(thresholdVariable, fmt.Sprint(min(conversion.Threshold, int64(*megabytes)*1_000_000*5/6)))
	c := newCluster(t, 512+4**megabytes)
	c.start("old", 1, 2, 3, 4)
	c.underLoad("the conversion", func() {
		c.addBallast(*megabytes)
		for _, id := range c.IDs {
			c.Procs[id].WaitText("converted all rows")
		}
		c.checkpoint()
	})
	c.underLoad("a checkpoint", func() {
		c.checkpoint()
		acks := c.acks.Load()
		read, written := c.fileBytes()
		for c.acks.Load() < acks+min(100*int64(*megabytes), 2000) && !c.Failed() {
			c.progress()
		}
		c.checkpoint()
		readAfter, writtenAfter := c.fileBytes()
		count := (c.acks.Load() - acks) * int64(len(c.IDs))
		c.Logf("%d MB: a replica reads %d and writes %d bytes per update", *megabytes, (readAfter-read)/count,
			(writtenAfter-written)/count)
	})
	c.underLoad("a key rotation", func() {
		c.Stop(3)
		c.Cluster.Run("recover", "--dir", c.DirOf(3)).Must()
		c.start("old", 3)
		c.WaitEpoch(2, c.IDs...)
	})
	c.underLoad("a wiped replica", func() { c.wipe(2) })
	c.backUpAndRestore()
	c.underLoad("the restore", c.checkpoint)
}

func (c *cluster) addBallast(megabytes int) {
	conn, err := c.dial(c.Context(), c.keys[0])
	c.must(err)
	defer conn.Close()
	for range megabytes {
		if r, err := conn.Submit(c.Context(), []byte("ballast")); err != nil || string(r.Value) != "added" {
			c.Fatalf("got %s, %v", r.Value, err)
		}
	}
}

// checkpoint returns once the replicas have agreed on a new one.
func (c *cluster) checkpoint() {
	key, err := config.ReadKey(c.home + "/reader.key")
	c.must(err)
	_, err = manage.Cluster{Dir: c.Dir, Timeout: patience}.Checkpoint(c.Context(), key)
	c.must(err)
}

// fileBytes returns what all replicas have passed to system calls, including those for the network.
func (c *cluster) fileBytes() (read, written int64) {
	for _, id := range c.IDs {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", c.Procs[id].Cmd.Process.Pid))
		c.must(err)
		var r, w int64
		_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &r, &w)
		c.must(err)
		read, written = read+r, written+w
	}
	return read, written
}

// pauses measures the longest time between two acknowledgements.
type pauses struct {
	mu      sync.Mutex
	last    time.Time
	longest time.Duration
}

func (p *pauses) acknowledged() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.last.IsZero() {
		p.longest = max(p.longest, time.Since(p.last))
	}
	p.last = time.Now()
}
