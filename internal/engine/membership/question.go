package membership

import (
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
)

// Peer is a replica of an epoch, as others can ask it.
type Peer struct {
	ID      int
	Key     string // the session key that it has to prove; empty: anybody may answer, for what is asked proves itself
	Links   string // its address for replicas
	Clients string // and that for clients
}

// PeersOf returns the replicas of an epoch, in the order of c.Replicas.
func PeersOf(c *config.Cluster) []Peer {
	all := make([]Peer, len(c.Replicas))
	for i := range c.Replicas {
		all[i] = peerOf(&c.Replicas[i])
	}
	return all
}

func peerOf(r *config.Replica) Peer {
	return Peer{ID: r.ID, Key: string(r.PublicKey), Links: r.PeerAddress, Clients: r.ClientAddress}
}

// Topic is what a question is about.
type Topic int

// The topics.
const (
	AskReport   Topic = iota + 1 // where the replica is
	AskNext                      // the change that has begun the epoch after Question.Epoch
	AskChain                     // all changes that have begun epochs after that
	AskFind                      // the change Question.Change, whether it has begun an epoch or not
	AskVote                      // its vote for the renewal Question.Change, which Request.Renewal is
	AskDecision                  // that it submits Request.Decision, which decides Question.Change
	AskReset                     // what it knows of the end of Question.Epoch by a reset; it is told Request.Notice
	AskRosters                   // signed rosters that lead from Question.Trusted to Question.Epoch; 0: to its own
	AskLedger                    // its stored rosters of the succession.Window that ends with Question.Epoch
)

// Question is one that a replica asks another one.
type Question struct {
	Topic   Topic
	To      Peer
	Epoch   uint32
	Change  [32]byte
	Trusted string // an encoded succession.Roster
}

// Request is a question that has to be asked now, and what goes with it.
type Request struct {
	Question
	Patience time.Duration // for an answer; for a document, that of the connection and of each part
	Renewal  *reconfig.Document
	Decision []byte
	Notice   reconfig.Notice
}

// Answer is the result of a question. The Member never modifies it.
type Answer struct {
	Err     error                // why there is none
	Report  *Report              // to AskReport
	Changes []*reconfig.Document // to AskNext, AskChain and AskFind; there may be none
	Vote    reconfig.Vote        // to AskVote
	Notice  reconfig.Notice      // to AskReset
	Rosters succession.Chain     // to AskRosters and AskLedger
}
