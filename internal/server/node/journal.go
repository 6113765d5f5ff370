package node

import (
	"time"

	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/storage"
)

// journal carries out what the host wants to have written to the log of a durable replica. It decides nothing.
type journal struct {
	log     storage.Log
	writes  chan *host.Write  // from the loop, one at a time; closed when there will be no more
	written *mailbox[written] // to the loop
	writer  wal.Writer
	spare   func() string // gives up a part of the log's folder that another log can begin with; see file.Log.Spare
	check   func() error  // see file.Log.Check
}

// written is how a write ended.
type written struct {
	extent storage.Extent
	err    error
}

func newJournal(log storage.Log, spare func() string, check func() error) *journal {
	return &journal{log: log, spare: spare, check: check, writes: make(chan *host.Write, 1),
		written: newMailbox[written]()}
}

// checkEvery is how often a replica that writes nothing checks that its log still exists.
const checkEvery = 5 * time.Second

// run writes until there is no more to write. It calls gone if check fails between two writes.
func (j *journal) run(gone func(error)) {
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for {
		select {
		case w, open := <-j.writes:
			if !open {
				return
			}
			err := j.write(w)
			j.written.put(1, written{j.log.Extent(), err})
		case <-tick.C:
			if err := j.check(); err != nil {
				gone(err)
			}
		}
	}
}

func (j *journal) write(w *host.Write) error {
	if records := w.Records(&j.writer, j.log.Extent().Next); len(records) > 0 {
		if err := j.log.Commit(records); err != nil {
			return err
		}
		j.writer.Reuse(records)
	}
	if w.Drop > 0 {
		return j.log.Drop(w.Drop)
	}
	return nil
}

// size is how many bytes the log has; 0 if there is none.
func (j *journal) size() int64 {
	if j == nil {
		return 0
	}
	return j.log.Extent().Bytes
}

// ErrNoLog says that a replica has run in a folder, and its log is gone.
const ErrNoLog = host.ErrNoLog

// close closes the log, after run.
func (j *journal) close() error {
	if j == nil {
		return nil
	}
	return j.log.Close()
}

// takeSpare is what the log of the next epoch begins with; empty if there is nothing.
func (j *journal) takeSpare() string {
	if j == nil {
		return ""
	}
	return j.spare()
}
