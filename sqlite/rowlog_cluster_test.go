package sqlite_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/admin"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/apptest"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/sqlite"
	"github.com/primebft/prime/sqlite/internal/conversion"
)

// convertFrom lowers the threshold of the conversion. The test must not be parallel.
func convertFrom(t *testing.T, bytes int64) {
	before := conversion.Threshold
	conversion.Threshold = bytes
	t.Cleanup(func() { conversion.Threshold = before })
}

// documents executes each payload as SQL.
var documents = sqlite.Rules{
	Migrations: []string{"CREATE TABLE docs (body); CREATE TABLE events (body)", "ALTER TABLE docs ADD note"},
	Log:        slog.New(slog.DiscardHandler),
	Execute:    uniqueNames.Execute,
}

const addMegabyte = `WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r LIMIT 1000)
	INSERT INTO docs (body) SELECT printf('%1000d', i) FROM r`

func (c *migrating) waitConverted() {
	c.Helper()
	c.Wait("the conversion has ended", func() bool {
		return app.DatabaseOf(c.App(1)).(app.Reporter).Report().Conversion == app.Progress{}
	})
}

func TestApptestWithALog(t *testing.T) {
	if testing.Short() {
		t.Skip("writes many pages")
	}
	convertFrom(t, 200_000)
	apptest.Check(t, func(_ int, dir string) (app.Application, error) {
		db, err := sqlite.Open(filepath.Join(dir, "test.db"), documents)
		if err != nil {
			return nil, err
		}
		return app.Durable(db), nil
	}, apptest.Options{Count: 20, Updates: []string{"INSERT INTO docs (body) VALUES (zeroblob(70000))",
		"INSERT INTO events VALUES (zeroblob(50000))", "UPDATE docs SET body = 1 WHERE rowid % 3 = 0"}})
}

// TestClusterConverts transfers the state to a replica and a follower, and changes the epoch, with a log of rows.
func TestClusterConverts(t *testing.T) {
	convertFrom(t, 3_000_000)
	testMigrating(t, documents, func(c *migrating) {
		for range 3 {
			c.submit(addMegabyte, "done")
		}
		c.submit("SELECT 1", "done")
		c.WaitConverged()
		c.waitConverted()
		c.submit(addMegabyte, "done")
		c.Checkpoint()
		c.Restart(1)
		c.LoseDisk(3)
		c.Restart(3)
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
		follower, _ := c.Follower()
		if _, err := c.raise(1, nil); err != nil {
			c.Fatal(err)
		}
		c.submit("UPDATE docs SET note = 1 WHERE rowid = 1", "done")
		c.waitConverted()
		ordinal := c.Checkpoint()
		c.Wait("the follower has verified the checkpoint", func() bool { return follower.Status().Verified >= ordinal })
		c.expectPage(admin.FollowerHandler(follower), "/metrics", "prime_follower_database_unconverted_bytes 0\n")
		c.WaitConverged()
	})
}

// Three replicas are lost permanently, and the survivor continues from a snapshot with a log of rows.
func TestForcedChangeWithALog(t *testing.T) {
	convertFrom(t, 500_000)
	testMigrating(t, documents, func(c *migrating) {
		c.submit(addMegabyte, "done")
		c.submit("SELECT 1", "done")
		c.WaitConverged()
		c.waitConverted()
		c.submit(addMegabyte, "done")
		c.WaitConverged()
		c.Kill(2)
		c.Kill(3)
		c.Kill(4)
		vtime.Elapse(5 * time.Second)
		operator, key := c.operator(func(string, manage.Plan) error { return nil })
		result, err := operator.Reconfigure(c.Context(),
			manage.Change{Survivors: true, From: 1, Edits: config.Edits{Settings: []string{"f=0"}}}, key)
		if err != nil {
			c.Fatal(err)
		}
		c.client, err = client.Dial(c.Context(), client.FromCluster(result.Next, c.ClientKey()))
		if err != nil {
			c.Fatal(err)
		}
		defer c.client.Close()
		// abs() overflows, and the update is rejected, unless all rows are there.
		c.submit("SELECT abs(-9223372036854775807 - (count(*) <> 2000)) FROM docs", "done")
		snapshot, err := app.DatabaseOf(c.App(1)).Snapshot()
		if err != nil {
			c.Fatal(err)
		}
		defer snapshot.Release()
		var state bytes.Buffer
		if _, err := snapshot.WriteTo(&state); err != nil || !bytes.HasPrefix(state.Bytes(), []byte("PRIMESQL\x03")) {
			c.Errorf("the snapshot begins with %.9q: %v", state.Bytes(), err)
		}
	})
}

func TestIdleClusterShowsItsConversion(t *testing.T) {
	convertFrom(t, 10_000_000)
	testMigrating(t, documents, func(c *migrating) {
		for range 10 {
			c.submit(addMegabyte, "done")
		}
		c.submit("SELECT 1", "done")
		handler := admin.Handler(c.Replica(1))
		vtime.Elapse(time.Second)
		c.expectPage(handler, "/", "schema 0, converting (")
		if d := c.Replica(1).Status().Application.Database; d.ConversionBytes != 10_080_000 {
			c.Errorf("the status has %+v", d)
		}
		vtime.Elapse(30 * time.Second)
		c.expectPage(handler, "/metrics", "prime_database_unconverted_bytes 0\n")
	})
}

// TestUpdateCostDoesNotGrowWithDatabase sends the same small updates to two databases above the threshold, with default
// settings. It counts the bytes that the process passes to the file system.
func TestUpdateCostDoesNotGrowWithDatabase(t *testing.T) {
	const updates = 4100 // two checkpoint intervals
	fileBytes := func() (read, written int64) {
		text, err := os.ReadFile("/proc/self/io")
		if _, scanErr := fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &read, &written); err != nil || scanErr != nil {
			t.Skip("needs /proc/self/io")
		}
		return read, written
	}
	convertFrom(t, 2_000_000)
	cost := map[int]int64{}
	for _, megabytes := range []int{4, 40} {
		testMigrating(t, documents, func(c *migrating) {
			for range megabytes {
				c.submit(addMegabyte, "done")
			}
			c.waitConverted()
			for range 3 {
				c.submit("SELECT 1", "done")
				c.Checkpoint()
			}
			read, written := fileBytes()
			for range updates {
				c.submit("INSERT INTO events VALUES ('"+strings.Repeat("x", 100)+"')", "done")
				vtime.Elapse(8 * time.Millisecond)
			}
			c.WaitConverged()
			readAfter, writtenAfter := fileBytes()
			read, written = (readAfter-read)/4/updates, (writtenAfter-written)/4/updates
			c.Logf("%d MB: a replica reads %d and writes %d bytes per update of 100 bytes", megabytes, read, written)
			cost[megabytes] = read + written
		})
	}
	if cost[40] > cost[4]*3/2 {
		t.Errorf("an update costs %.1f times as much in the larger database", float64(cost[40])/float64(cost[4]))
	}
}
