package overload_test

import (
	"errors"
	"io"
	"os"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/storage/file"
)

// application takes time, and has no state.
type application struct {
	resources
	cpu   *cpu
	delay *atomic.Int64 // of each call, in nanoseconds
}

func (a application) Deliver(batch []app.Record) [][]byte {
	vtime.Elapse(time.Duration(a.delay.Load()))
	for _, r := range batch {
		if r.Update() {
			a.cpu.occupy(a.compute)
			a.cpu.AwaitCPU()
			vtime.Elapse(a.execute)
		}
	}
	return make([][]byte, len(batch))
}

func (application) Snapshot() (app.Snapshot, error) { return app.Bytes([]byte{0}), nil }

func (application) Restore(r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	return err
}

// orderCounts counts ordered updates, summed over all replicas.
type orderCounts struct{ executed, dropped atomic.Int64 }

// observedCore charges for the steps and jobs of a core, and counts the updates that it orders.
type observedCore struct {
	core.Machine
	*cpu
	counts *orderCounts
}

func (c observedCore) Step(now clock.Instant, in core.Input, out *effect.Output) {
	jobs, deliveries, cost := len(out.Jobs), len(out.Deliver), c.costs.Step
	c.Machine.Step(now, in, out)
	for i := jobs; i < len(out.Jobs); i++ {
		cost += c.costs.OfJob(&out.Jobs[i])
	}
	for _, d := range out.Deliver[deliveries:] {
		c.counts.executed.Add(int64(len(d.Updates)))
		c.counts.dropped.Add(int64(len(d.Dropped)))
		cost += c.costs.Execute * time.Duration(len(d.Updates)+len(d.Dropped))
	}
	c.charge(cost)
}

// syncTime is the least time that a sync takes.
const syncTime = 2 * time.Millisecond

// disk takes time for the write-ahead log. It discards the data, because no replica restarts.
type disk struct {
	file.System
	bytesPerSecond int
}

func (d disk) Create(path string) (file.File, error) { return d.wrap(d.System.Create(path)) }
func (d disk) Open(path string) (file.File, error)   { return d.wrap(d.System.Open(path)) }

func (disk) Reserve(path string, size int64) error {
	f, err := vfs.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Close())
}

func (d disk) wrap(f file.File, err error) (file.File, error) {
	if err != nil {
		return nil, err
	}
	return &diskFile{File: f, bytesPerSecond: d.bytesPerSecond}, nil
}

type diskFile struct {
	file.File
	bytesPerSecond, unsynced int
}

func (f *diskFile) WriteAt(b []byte, _ int64) (int, error) {
	f.unsynced += len(b)
	return len(b), nil
}

func (f *diskFile) Sync() error {
	took := syncTime
	if f.bytesPerSecond > 0 {
		took += time.Duration(f.unsynced) * time.Second / time.Duration(f.bytesPerSecond)
	}
	f.unsynced = 0
	vtime.Elapse(took)
	return nil
}
