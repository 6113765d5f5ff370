// Package logqueue writes the log of a process whose work must not wait for whoever reads it: a collector that hangs, a
// full disk, a terminal that somebody has stopped.
package logqueue

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"syscall"
	"time"

	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/health"
)

const (
	// room is how many bytes wait for the reader. What comes then is dropped, and counted.
	room = 1 << 20
	// patience is how long one write may take before somebody is told. Machines stand still for seconds, too.
	patience = 10 * time.Second
	// again is after how long a write is tried again that could not wait for the reader.
	again = 50 * time.Millisecond
	// farewell is how long the end waits for the last lines to be read.
	farewell = 2 * time.Second
)

// Queue is an io.Writer that never waits. Each Write is a line, or some, and is written whole or not at all.
type Queue struct {
	to io.Writer

	mu      sync.Mutex
	lacks   *health.List
	waiting [][]byte
	bytes   int
	dropped int  // since the last line that said so
	closed  bool // nothing more is taken
	more    chan struct{}
	ended   chan struct{}

	telling sync.Mutex // held while it is said that a write takes long, or has ended
}

// New begins to write to a file or whatever it is.
func New(to io.Writer) *Queue {
	q := &Queue{to: to, more: make(chan struct{}, 1), ended: make(chan struct{})}
	go q.run()
	return q
}

// Tell names the list that is to say when nobody reads.
func (q *Queue) Tell(l *health.List) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lacks = l
}

// Write implements io.Writer.
func (q *Queue) Write(b []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed:
		return 0, io.ErrClosedPipe
	case q.bytes+len(b) > room:
		q.dropped++
		return len(b), nil
	case q.dropped > 0:
		q.append(lost(q.dropped))
		q.dropped = 0
	}
	q.append(bytes.Clone(b))
	chans.Wake(q.more)
	return len(b), nil
}

func (q *Queue) append(line []byte) {
	q.waiting = append(q.waiting, line)
	q.bytes += len(line)
}

// lost is the line that stands for those that nobody will read.
func lost(lines int) []byte {
	var b bytes.Buffer
	slog.New(slog.NewTextHandler(&b, nil)).Warn("log lines were dropped here because standard error was not read in time",
		"lines", lines)
	return b.Bytes()
}

// Close takes nothing more, and waits a moment until what there is has been read.
func (q *Queue) Close() error {
	q.mu.Lock()
	if q.dropped > 0 && !q.closed {
		q.append(lost(q.dropped))
	}
	q.closed = true
	q.mu.Unlock()
	chans.Wake(q.more)
	select {
	case <-q.ended:
		return nil
	case <-time.After(farewell):
		return errors.New("the last log lines were not read from standard error")
	}
}

func (q *Queue) run() {
	defer close(q.ended)
	for {
		line, closed := q.next()
		if line != nil {
			q.write(line)
			continue
		}
		if closed {
			return
		}
		<-q.more
	}
}

// next is the line that is to be written next; nil: there is none.
func (q *Queue) next() (line []byte, closed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		q.waiting = nil // with the memory of a long queue
		return nil, q.closed
	}
	line, q.waiting = q.waiting[0], q.waiting[1:]
	return line, q.closed
}

// write writes one line, however long that takes.
func (q *Queue) write(line []byte) {
	size, done := len(line), false
	late := time.AfterFunc(patience, func() {
		q.telling.Lock()
		defer q.telling.Unlock()
		if !done {
			q.trouble("logging is blocked: the reader of standard error hangs, and lines that do not fit in memory are " +
				"dropped. Check the log collector, or the disk that it writes to")
		}
	})
	end := func() {
		late.Stop()
		q.telling.Lock()
		defer q.telling.Unlock()
		done = true
	}
	for len(line) > 0 {
		n, err := q.to.Write(line)
		line = line[n:]
		switch {
		case err == nil:
		case errors.Is(err, syscall.EAGAIN): // it had a limit of time, or somebody who shares it does not want to wait
			<-time.After(again)
		default:
			end()
			q.wrote(size, 1)
			q.trouble(fmt.Sprintf("log lines are lost because writing to standard error fails (%v): restart the process when "+
				"the log collector is back", err))
			return
		}
	}
	end()
	q.wrote(size, 0)
	q.list().End(health.LogReader)
}

// wrote makes room again.
func (q *Queue) wrote(bytes, dropped int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.bytes -= bytes
	q.dropped += dropped
}

func (q *Queue) list() *health.List {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lacks
}

func (q *Queue) trouble(text string) { q.list().Begin(health.LogReader, text) }
