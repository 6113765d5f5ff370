package replica

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/internal/sys/vnet"
)

// emptyDatabase stores only its position. Position fails with err.
type emptyDatabase struct {
	position []byte
	err      error
}

func (d *emptyDatabase) Position() ([]byte, error) { return d.position, d.err }
func (d *emptyDatabase) Apply(b []app.Record, position []byte) ([][]byte, error) {
	d.position = bytes.Clone(position)
	return make([][]byte, len(b)), nil
}
func (*emptyDatabase) Snapshot() (app.Snapshot, error) { return app.Bytes(nil), nil }
func (*emptyDatabase) Clear() error                    { return nil }
func (*emptyDatabase) Restore(io.Reader) error         { return nil }

// TestEveryAttemptChecksTheDatabase: a damaged log makes Open try several plans. None may accept a database that an
// earlier one has refused, because the replica would then clear it.
func TestEveryAttemptChecksTheDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer vfs.Mount("/attempts", memfs.New("/attempts"))()
		defer vnet.Use(memnet.New())()
		must := func(err error) {
			if t.Helper(); err != nil {
				t.Fatal(err)
			}
		}
		c := testcluster.New(t, testcluster.Options{F: 1, Dir: "/attempts/cluster",
			Configure: testcluster.ReplicasSubmit})
		open := func(id int, db emptyDatabase) (*Replica, error) {
			return Open(c.Load(id), app.Durable(&db), Options{Log: slog.New(slog.DiscardHandler)})
		}
		var r *Replica
		var err error
		for id := 1; id <= 4; id++ {
			r, err = open(id, emptyDatabase{})
			must(err)
			defer r.CloseNow()
		}
		must(errors.Join(<-submitAndWait(r), r.Close()))

		segment := fmt.Sprintf("/attempts/cluster/r4/%s/%020d.log", datadir.LogDir, 1)
		text, err := vfs.ReadFile(segment)
		must(err)
		must(vfs.WriteFile(segment, text[:len(bytes.TrimRight(text, "\x00"))/2], 0o600))
		if r, err = open(4, emptyDatabase{err: syscall.EIO}); err == nil {
			r.CloseNow()
		}
		if lost, _ := vfs.Exists("/attempts/cluster/r4/" + datadir.RenewalFile); !lost || !errors.Is(err, syscall.EIO) {
			t.Errorf("Open returns %v, want the database's error; it has detected the damage: %t", err, lost)
		}
	})
}
