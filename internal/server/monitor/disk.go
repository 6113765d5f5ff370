package monitor

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/primebft/prime/internal/sys/vfs"
)

// Disk tracks a replica's unfinished file operations and log writes, across epochs. Their ages count calls of Tick, so
// a pause of the whole process adds at most one second. A nil Disk reports no work.
type Disk struct {
	unwatch func()

	mu      sync.Mutex // never held across I/O
	ticks   int
	begun   uint64               // numbers the operations
	pending map[uint64]operation // at most two for each goroutine
	oldest  atomic.Pointer[Work] // as of the last tick
}

// operation is a file operation, or a whole log write if Op is zero.
type operation struct {
	vfs.Op
	tick int // the first one after its start
}

// NewDisk returns an empty tracker.
func NewDisk() *Disk {
	d := &Disk{unwatch: func() {}, pending: map[uint64]operation{}}
	d.oldest.Store(new(Work))
	return d
}

// Watch tracks every file operation in and below dir, until Close.
func (d *Disk) Watch(dir string) {
	d.unwatch = vfs.Intercept(dir, func(op vfs.Op) (func(), error) { return d.begin(op), nil })
}

// Close undoes Watch.
func (d *Disk) Close() { d.unwatch() }

func (d *Disk) begin(op vfs.Op) (done func()) {
	if d == nil {
		return func() {}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.begun++
	number := d.begun
	d.pending[number] = operation{op, d.ticks + 1}
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.pending, number)
	}
}

// Tick must be called once a second.
func (d *Disk) Tick() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ticks++
	var w Work
	for _, o := range d.pending {
		if age := float64(d.ticks - o.tick); o.Kind == "" {
			w.LogS = max(w.LogS, age)
		} else if age > w.FileS {
			w.FileS, w.File = age, fmt.Sprintf("%s of %s", o.Kind, o.Path)
		}
	}
	d.oldest.Store(&w)
}

// Work returns the ages of the oldest file operation and log write.
func (d *Disk) Work() Work {
	if d == nil {
		return Work{}
	}
	return *d.oldest.Load()
}

// Busy reports whether an operation is in progress.
func (d *Disk) Busy() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.pending) > 0
}
