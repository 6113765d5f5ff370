// Package logwriter writes the write-ahead log of a durable replica on a goroutine of its own. The host decides what is
// written and when.
package logwriter

import (
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/storage"
)

// checkInterval is how often the writer checks that the log still exists, so that an idle replica notices a loss too.
const checkInterval = 5 * time.Second

// Result is the outcome of one write.
type Result struct {
	Extent storage.Extent
	Bytes  int // of the records
	Err    error
}

// Writer carries out one write at a time: the caller must receive a write's Result before it starts the next. Only Run
// waits for the disk.
type Writer struct {
	log     storage.Log
	writes  chan *host.Write
	results chan Result
	ready   chan struct{}
	encoder wal.Writer
	bytes   atomic.Int64
}

// New returns a writer of log. The caller closes the log after Run has returned.
func New(log storage.Log) *Writer {
	w := &Writer{log: log, writes: make(chan *host.Write, 1), results: make(chan Result, 1), ready: make(chan struct{}, 1)}
	w.bytes.Store(log.Extent().Bytes)
	return w
}

// Start begins a write.
func (w *Writer) Start(write *host.Write) { w.writes <- write }

// Results receives the outcome of each write, once that is durable or has failed.
func (w *Writer) Results() <-chan Result { return w.results }

// Ready has a token when Results may have a value. A nil Writer is never ready.
func (w *Writer) Ready() <-chan struct{} {
	if w == nil {
		return nil
	}
	return w.ready
}

// Finish makes Run return after the current write.
func (w *Writer) Finish() { close(w.writes) }

// Size returns the size of the log after the last write, in bytes.
func (w *Writer) Size() int64 { return w.bytes.Load() }

// Run writes until Finish is called. Between writes, it calls check periodically, and passes its error to fail.
func (w *Writer) Run(check func() error, fail func(error)) {
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	for {
		select {
		case write, open := <-w.writes:
			if !open {
				return
			}
			bytes, err := w.commit(write)
			extent := w.log.Extent()
			w.bytes.Store(extent.Bytes)
			w.results <- Result{extent, bytes, err}
			chans.Wake(w.ready)
		case <-tick.C:
			if err := check(); err != nil {
				fail(err)
			}
		}
	}
}

func (w *Writer) commit(write *host.Write) (bytes int, err error) {
	if records := write.Records(&w.encoder, w.log.Extent().Next); len(records) > 0 {
		if err := w.log.Commit(records); err != nil {
			return 0, err
		}
		for i := range records {
			bytes += len(records[i].Data)
		}
		w.encoder.Reuse(records)
	}
	if write.Drop > 0 {
		return bytes, w.log.Drop(write.Drop)
	}
	return bytes, nil
}
