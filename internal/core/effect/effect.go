// Package effect is what a step of the protocol core asks the world to do. The core performs nothing itself.
package effect

import (
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/proto/wire"
)

// Output collects the effects of one or more steps. The owner resets and reuses it.
type Output struct {
	Sends    []Send
	Deliver  []Delivery
	Refused  []Refusal
	Jobs     []Job
	Evidence []wire.Evidence // new proof that a replica is faulty, for people; the core has already acted on it
	Events   []trace.Event
	Stable   *Stable // the newest checkpoint that became stable
	// Diverged says that this replica made another checkpoint than a correct one: its machine is faulty or its
	// application not deterministic. It must serve nobody any more.
	Diverged *Divergence
	// Lacks is set if what this replica lacks is held by nobody that it can ask: it needs the state of this checkpoint,
	// as core.Input.Restored. The proof has f+1 votes at least; its signers have made the checkpoint, and one of them
	// is correct.
	Lacks *Stable

	// Known says that the message of the last step changed nothing that the core saves, so that it is not logged. That
	// holds for every message unless its handler calls Changed.
	Known bool

	// Tallied is the acknowledgements that were new in the last step.
	Tallied []wire.AckPart

	// Took is the updates that the core has taken of those that it was given in the last step. It may be what it was
	// given.
	Took []wire.Update

	// Met is the replicas of which something came for the first time in this epoch.
	Met group.Set

	// Told is ordinals that were executed because others told them.
	Told []Told

	// Certified is requests that have a preorder certificate and have not arrived. A correct replica has verified their
	// updates, so this one need not. The owner may ignore it.
	Certified []wire.AckPart

	// Past says that the step is one of an earlier life, of which the replica is reminded: it decides nothing, because
	// what it decided then comes as core.Facts.
	Past bool
}

// Reset empties o and keeps its memory.
func (o *Output) Reset() {
	clear(o.Sends)
	clear(o.Deliver)
	clear(o.Refused)
	clear(o.Jobs)
	clear(o.Evidence)
	o.Sends, o.Deliver, o.Refused = o.Sends[:0], o.Deliver[:0], o.Refused[:0]
	o.Jobs, o.Evidence, o.Events = o.Jobs[:0], o.Evidence[:0], o.Events[:0]
	o.Stable, o.Lacks, o.Diverged, o.Took, o.Told = nil, nil, nil, nil, nil
	o.Met, o.Past, o.Certified = 0, false, o.Certified[:0]
	o.Tallied = o.Tallied[:0]
}

// Changed says that the message of this step has changed state that the core saves, and must be logged.
func (o *Output) Changed() { o.Known = false }

// Emit records an event.
func (o *Output) Emit(e trace.Event) { o.Events = append(o.Events, e) }

// Send asks for a message to go to every replica of To. Exactly one of Msg and Signed is set: Msg is new and has to be
// signed (when To has this replica itself, its signed copy comes back as an input like any peer's); Signed was signed
// before, perhaps by another replica, and travels as it is.
type Send struct {
	To     group.Set
	Class  wire.Class
	Msg    wire.Message
	Signed *wire.Envelope
	// Draft is set where a log remembers that the replica said Msg.
	Draft *Draft
}

// Draft is a new message on its way to be signed.
type Draft struct {
	Number uint64 // how many the replica had said before, counted from anywhere
	// Envelope is the message as it is to be signed, so that nobody has to encode it again. Nil: nobody has.
	Envelope *wire.Envelope
	// Content is that of Envelope, for the log, where the message may be signed while the log is written.
	Content []byte
}

// Delivery is one executed ordinal. Updates are those that take effect, in order; none means a no-op. Origins has the
// replica that introduced each.
type Delivery struct {
	Ordinal uint64
	Time    int64 // ordered time, Unix nanoseconds
	Updates []wire.Update
	Origins []group.ID
	Packs   []Pack    // the requests that Updates came in, in the same order; empty: nobody says
	Dropped []Refusal // updates that were ordered but do not take effect: duplicates and expired sessions
	Claims  []Claim   // those that have won their blocks
	State   *State    // set if a checkpoint is due after this ordinal, which is the last that its step executed
	// Jump is set if nothing was executed: the replica went on after a checkpoint that it was given. Ordinal and Time
	// are the checkpoint's, and those between the last delivery and Ordinal, Ordinal included, are never delivered
	// here.
	Jump *State
	// Quiet is set if nothing was executed since the last delivery, whose ordinal this is: only the State is wanted,
	// for the replica itself.
	Quiet bool
}

// Claim is an executed update of package claim. It has a reply, but no place in the stream.
type Claim struct {
	Client  wire.ClientID
	Seq     uint64
	Payload wire.Digest // SHA-256
}

// Told is an ordinal as others told it, with the contents of its requests.
type Told struct {
	Number uint64
	wire.SegmentOrdinal
}

// Pack is a request of which some updates take effect.
type Pack struct {
	Updates int // so many
	Bytes   int // of the request's content, in which their payloads are
}

// Refusal is an update that will have no record of its own, and why.
type Refusal struct {
	Client wire.ClientID
	Seq    uint64
	Why    Why
}

// Why says why an update was refused.
type Why uint8

// Reasons to refuse an update.
const (
	Duplicate  Why = iota + 1 // executed before, or on its way: its result is that of the first
	Expired                   // its session is no longer remembered, or its sequence number is out of the window
	Overloaded                // this replica's queue is full
	Oversized                 // larger than the cluster allows

	// Crowded is why an ordered update does not take effect although it may: the replica that introduced it has no room
	// left for more clients, see package session. Only that one says so. Its clients hear that it is Overloaded. The
	// reasons of the client port go on after Oversized: this one is far from them, because it never gets there.
	Crowded Why = 100
	// Silent is an update that took effect for the replicas themselves, and has no place in the stream.
	Silent Why = 101
	// Unavailable is a number that was not accepted this time, but may still be executed: it is too far ahead of ordered
	// time, or its claim has lost. For the former the core says Expired, which is part of the released protocol versions.
	Unavailable Why = 102
)

// Job is work that takes too long for a step and needs nothing of the core's state: erasure coding, hashing, verifying.
// It is done outside and its result comes back as an input, at any time and in any order. Exactly one of Request and
// Parts is set.
type Job struct {
	ID      wire.PreorderID
	To      group.Set        // with Request: who is to get the part
	Batch   uint64           // with Request: what is cut together is sent together
	Request *wire.Envelope   // a PO-REQUEST to be cut into parts
	Parts   []*wire.Envelope // RECONs of distinct senders with parts of ID, all with one root, to be put together
}

// Done is a job with its result.
type Done struct {
	Job
	Part   *wire.Part     // of Request: this replica's own
	Joined *wire.Envelope // of Parts: the PO-REQUEST, fully checked; nil if they are not parts of it
}
