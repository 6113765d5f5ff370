package delivery

import (
	"io"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/state/transfer"
)

// Checkpoints is what delivery needs of the replica's checkpoints. Only the methods that say so wait.
type Checkpoints interface {
	// Prepare precedes the snapshot for Make or Sketch. It aborts the writing of an earlier one that is obsolete.
	Prepare(d *Due)
	// Make makes the checkpoint that is due, with the application's snapshot, which it releases; nil if there is none.
	Make(d *Due, s app.Snapshot)
	// Sketch writes the state ahead of a checkpoint, which it never is itself, and releases the snapshot; nil if there is
	// none.
	Sketch(d *Due, s app.Snapshot)
	// Miss says that the application has no snapshot for the checkpoint that is due.
	Miss(d *Due)
	// After leases the checkpoint of an ordinal that the core has jumped to. It waits for the disk, or for peers.
	After(ordinal uint64) (*Checkpoint, error)
	// Replanned says that Applier.Steer has other work for the fetcher.
	Replanned()

	// SpoolBase leases the checkpoint that the spool follows. It waits for the disk.
	SpoolBase() (*Checkpoint, error)
	// Spooled waits for the spool's next records after an ordinal. They are whole ordinals of one epoch.
	Spooled(after uint64) ([]app.Record, error)
	// Match supplies the transfer of a checkpoint with a snapshot, which it releases. The error is transfer.ErrDiffers if
	// the checkpoint has other bytes. It waits for the disk.
	Match(t transfer.Target, s app.Snapshot) error
}

// Due is a checkpoint that is to be made after an ordinal: what the replica itself knows there, beside the application.
type Due struct {
	State     *effect.State
	Delivered uint64   // records up to there
	Digest    [32]byte // of the stream up to there
	Records   uint32   // of the ordinal itself
	// Content says what follows the head of the checkpoint. The Applier sets it before Make and Sketch.
	Content Content
	// Sketch says that nobody has to have the same state: it is written ahead, at any time.
	Sketch bool
	// Err is why the application has no snapshot. The Deliverer sets it before Sketch and Miss.
	Err error
}

// At is the last record before the checkpoint.
func (d *Due) At() app.Position { return app.Position{Ordinal: d.State.Ordinal, Index: d.Records} }

// Checkpoint is a leased checkpoint, after which a replica or its application can continue.
type Checkpoint struct {
	Target transfer.Target
	Due    *Due
	Open   func() (io.ReadCloser, error) // the data that Due.Content describes; nil if there is none
	Bytes  int64                         // of that data; 0 if that is not known
	Lease  Lease                         // nil if there is no file
	// Refill says that the content is a History, whose records are to be held for watchers and followers again.
	Refill bool
}

// Lease keeps a checkpoint in its store until Release was called once more than Retain. Neither method waits.
type Lease interface {
	Retain()
	Release()
}

// Release ends the lease. The checkpoint must not be read afterwards.
func (c *Checkpoint) Release() {
	if c.Lease != nil {
		c.Lease.Release()
	}
}

// share returns the checkpoint, which then needs one more Release.
func (c *Checkpoint) share() *Checkpoint {
	if c.Lease != nil {
		c.Lease.Retain()
	}
	return c
}

// StreamHead is how many bytes of a checkpoint's head precede the core's state. Package checkpoints writes them.
const StreamHead = 2 + 8 + 4 + 32

// jump is what the application has to follow: where the stream goes on although what was before was not delivered.
type jump struct {
	at      app.Position
	open    func() (io.ReadCloser, error) // a snapshot or history as of it; nil if there is none
	content Content                       // of open, as far as the head says
	sum     [32]byte                      // digest of the stream up to it
	time    int64                         // agreed timestamp there
	begins  uint32                        // epoch that begins after it; 0 if none does
	prepare func([]app.Record)            // sees replayed records before the application does; may be nil
	publish func([]app.Record, [][]byte)  // takes the results of replayed records; may be nil
	mode    recovery.Mode
	doubted bool // the replica's state is being replaced, or has differed from its peers'
	trial   bool // see Applier.TryRestore
}

// jump is what an application that goes on after c has to follow.
func (c *Checkpoint) jump() *jump {
	content := c.Due.Content
	if content == Unlabelled && c.Due.State.Begins == 0 { // only the last checkpoint of an epoch can have a history
		content = Snapshot
	}
	return &jump{at: c.Due.At(), open: c.Open, content: content, sum: c.Due.Digest, time: c.Due.State.Time,
		begins: c.Due.State.Begins}
}
