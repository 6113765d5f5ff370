// Package operator is what operators' programs, clients and replicas that were away ask of a replica: where it
// is, its vote for a change of the cluster, that it submits a decision, and the changes that it knows. They
// ask at its port for clients, and replicas also at that for replicas, over TLS with the protocol name
// prime-operator, and prove an Ed25519 key as clients do.
//
// Anybody may ask. What a question can bring about depends on the signatures in it, and not on who asks.
//
// Both sides send a length (u32, little-endian) and as many bytes of JSON. One question is answered before the
// next.
package operator

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/primebft/prime/internal/conf/peerinfo"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
)

// version is that of the questions and answers. Every later version has it at the same place.
const version = 1

const headSize = 4 // of the length before a question or an answer

// Limits of a conversation.
const (
	maxFrame   = reconfig.MaxDocument + smallFrame // bytes of a question or an answer
	smallFrame = 64 << 10                          // bytes of one that every connection may have in memory
	idleTime   = 2 * time.Minute                   // between two questions, the answer included
	frameTime  = time.Minute                       // for one question or answer to arrive
	decideTime = time.Minute                       // for a decision to be ordered
)

// Member is the replica that is asked. Its methods may take seconds, and are called by several goroutines.
type Member interface {
	State() State
	// Vote checks a change, keeps it and votes for it. The error is for people.
	Vote(*reconfig.Document) (reconfig.Vote, error)
	// Decide submits a decision to the cluster and returns the ordinal that it got. Strangers ask: what the
	// ballot of the running epoch does not find to be a decision must be refused.
	Decide(ctx context.Context, decision []byte) (ordinal uint64, err error)
	// Chain is the changes that began later epochs, ascending.
	Chain(after uint32) []*reconfig.Document
	// Find is the change with this digest, whether it has begun an epoch or not; nil if it is not known.
	Find(change [32]byte) *reconfig.Document
}

// State is where a replica is.
type State = peerinfo.Report

// Digest is a digest that JSON has in hexadecimal digits.
type Digest = peerinfo.Digest

// ErrOlder says that the replica's program does not know what it is asked.
var ErrOlder = errors.New("the replica's version is too old for reconfiguration: upgrade it first")

// CannotJoin begins the refusal of a new member that has failed its trial. Its other refusals say only that it cannot
// judge the change.
const CannotJoin = reconfig.CannotJoin

// CannotRead is the answer of a new member that got no state for its trial. It repeats that trial after RereadPause.
const CannotRead = reconfig.CannotRead

// RereadPause is how long the answer CannotRead stands.
const RereadPause = 5 * time.Second

// ErrLater says that the replica will vote, but not yet: ask again.
var ErrLater = errors.New("it is not ready to vote yet")

// later is ErrLater in the words of a replica.
type later string

// Error implements error.
func (l later) Error() string { return string(l) }

// Is makes errors.Is find ErrLater.
func (later) Is(target error) bool { return target == ErrLater }

// The questions.
const (
	askState  = "state"
	askVote   = "vote"
	askDecide = "decide"
	askChain  = "chain"
	askFind   = "find"
)

type question struct {
	Version  int             `json:"version"`
	Ask      string          `json:"ask"`
	Change   json.RawMessage `json:"change,omitempty"`   // vote, prepare, migration
	Source   bool            `json:"source,omitempty"`   // prepare: only check the connection's source
	Decision []byte          `json:"decision,omitempty"` // decide
	After    uint32          `json:"after,omitempty"`    // chain, session: the epoch
	Current  bool            `json:"current,omitempty"`  // chain: send a statement instead
	Appeal   *appeal         `json:"appeal,omitempty"`   // seal
	Digest   *Digest         `json:"digest,omitempty"`   // find: of the change
	Proof    []byte          `json:"proof,omitempty"`    // renew
	Reset    *notice         `json:"reset,omitempty"`    // reset
	Ordinal  uint64          `json:"ordinal,omitempty"`  // attest: of the checkpoint
	Rosters  *rosterQuestion `json:"rosters,omitempty"`  // rosters, ledger

	Trial *reconfig.TrialRequest `json:"trial,omitempty"` // migration: instead of a change
}

type answer struct {
	Version   int             `json:"version"`
	Error     string          `json:"error,omitempty"`   // for people
	Unknown   bool            `json:"unknown,omitempty"` // the program does not know the question
	Later     bool            `json:"later,omitempty"`   // vote, renew: the error is ErrLater
	State     *State          `json:"state,omitempty"`
	Replica   int             `json:"replica,omitempty"`   // vote: who has voted
	Signature []byte          `json:"signature,omitempty"` // vote
	Ordinal   uint64          `json:"ordinal,omitempty"`   // decide
	Change    json.RawMessage `json:"change,omitempty"`    // chain: the first after that epoch; find; if there is one
	Sealed    *Sealed         `json:"sealed,omitempty"`    // seal
	Attested  *Attested       `json:"attested,omitempty"`  // attest
	Challenge *Digest         `json:"challenge,omitempty"` // challenge
	Reset     *notice         `json:"reset,omitempty"`     // reset
	Admission *Admission      `json:"admission,omitempty"` // read, session
	Rosters   []byte          `json:"rosters,omitempty"`   // rosters, ledger: a succession.Chain
	More      bool            `json:"more,omitempty"`      // rosters: the chain continues
	Overlay   bool            `json:"overlay,omitempty"`   // prepare
	Unlisted  netip.Addr      `json:"unlisted,omitzero"`   // prepare: a source that the next epoch would not admit
	Pause     time.Duration   `json:"pause_ns,omitempty"`  // migration
	Stops     bool            `json:"stops,omitempty"`     // migration
	Program   []byte          `json:"program,omitempty"`   // migration: app.TrialResult.Digest

	Completion []byte `json:"completion,omitempty"` // of Change, if that is a completed forced reconfiguration

	Current       *succession.Statement `json:"current,omitempty"`       // chain
	Configuration string                `json:"configuration,omitempty"` // configuration

	then func() // is called when the answer has left; nil: nothing is
}

// write sends one question or answer.
func write(conn net.Conn, v any) error {
	frame, err := encode(v)
	if err != nil {
		return err
	}
	return send(conn, frame)
}

// encode returns the frame of a question or an answer.
func encode(v any) ([]byte, error) {
	frame := bytes.NewBuffer(make([]byte, headSize))
	e := json.NewEncoder(frame)
	e.SetEscapeHTML(false) // it would make documents longer
	if err := e.Encode(v); err != nil {
		return nil, err
	}
	size := frame.Len() - headSize
	if size > maxFrame {
		return nil, fmt.Errorf("cannot send %d bytes: the limit is %d", size, maxFrame)
	}
	binary.LittleEndian.PutUint32(frame.Bytes(), uint32(size))
	return frame.Bytes(), nil
}

func send(conn net.Conn, frame []byte) error {
	if err := conn.SetWriteDeadline(time.Now().Add(frameTime)); err != nil {
		return err
	}
	_, err := conn.Write(frame)
	return err
}

// readSize reads how long the next question or answer is.
func readSize(r io.Reader) (int, error) {
	var head [headSize]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, err
	}
	size := binary.LittleEndian.Uint32(head[:])
	if size > maxFrame {
		return 0, fmt.Errorf("the peer announced %d bytes: the limit is %d", size, maxFrame)
	}
	return int(size), nil
}
