package sqlite_test

import (
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
	"github.com/primebft/prime/sqlite"
)

// leaseCluster runs a service in which each update adds a row for a second, and the query "count" counts the rows.
func leaseCluster(t *testing.T, advance func(*sqlite.Tx, int64) error) *primetest.Cluster[app.Application] {
	rules := sqlite.Rules{
		Migrations: []string{"CREATE TABLE leases (expires INTEGER NOT NULL)"},
		Log:        slog.New(slog.DiscardHandler),
		Execute: func(tx *sqlite.Tx, r app.Record) ([]byte, error) {
			_, err := tx.Exec("INSERT INTO leases VALUES (?)", r.Time+int64(time.Second))
			return nil, err
		},
		Query: func(tx *sqlite.Tx, _ [32]byte, payload []byte) (count []byte, ok bool, err error) {
			if ok = string(payload) == "count"; ok {
				err = tx.QueryRow("SELECT count(*) FROM leases").Scan(&count)
			}
			return count, ok, err
		},
		Advance: advance,
	}
	return primetest.New(t, func(_ int, dir string) (app.Application, error) {
		db, err := sqlite.Open(filepath.Join(dir, "leases.db"), rules)
		if err != nil {
			return nil, err
		}
		return app.Durable(db), nil
	})
}

func TestExpiredRowIsNotReturned(t *testing.T) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		c := leaseCluster(t, func(tx *sqlite.Tx, now int64) error {
			_, err := tx.Exec("DELETE FROM leases WHERE expires <= ?", now)
			return err
		})
		conn := c.Client()
		wantRows := func(want string) {
			t.Helper()
			if answer, err := conn.Query(t.Context(), []byte("count")); err != nil || string(answer.Value) != want {
				t.Fatalf("%s rows (error %v), want %s", answer.Value, err, want)
			}
		}
		if _, err := conn.Submit(t.Context(), []byte("lease")); err != nil {
			t.Fatal(err)
		}
		wantRows("1")
		vtime.Elapse(5500 * time.Millisecond)
		wantRows("0")

		const idle = time.Minute
		before := c.Replica(1).Status().Ordinal
		vtime.Elapse(idle)
		perHour := int(c.Replica(1).Status().Ordinal-before) * int(time.Hour/idle)
		if limit := c.Config().Limits.CheckpointOrdinals; perHour > limit {
			t.Errorf("an idle cluster orders %d ordinals per hour, and makes a checkpoint after %d", perHour, limit)
		}
	})
}

func TestTicksWithoutAdvance(t *testing.T) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		c := leaseCluster(t, nil)
		vtime.Elapse(time.Second)
		before := c.Replica(1).Status().Ordinal
		vtime.Elapse(25 * time.Second)
		if ticks := c.Replica(1).Status().Ordinal - before; ticks < 2 || ticks > 8 {
			t.Errorf("%d ordinals in 25 s, want a tick every 10 s", ticks)
		}
	})
}
