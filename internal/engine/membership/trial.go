package membership

import (
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

const (
	// StartBytes is the space for the small files of an epoch's start, and for the first updates in its log.
	StartBytes = 1 << 20
	// maxRoom limits a reported size, so that the result of Trial.Room fits in an int64.
	maxRoom = 1<<62 - 1
)

// Trial decides what a replica checks before it votes for a change, and judges the results. It has no state.
//
// A quorum that votes for a change and then cannot begin the next epoch would stop the cluster. So each replica first
// performs those steps of that start which have no lasting effect:
//
//	The replica...                    Checks
//	remains in an operators' change   Listen, Resolve, [[Overlay,] Reach,] Checkpoint, Space
//	is removed, or a key is rotated   Checkpoint, Space
//	is a new member without a state   [Connect,] Room, Restore
//
// The owner performs Checks in order, calls Judge after each, and stops at the first refusal.
type Trial struct {
	Running *config.Cluster // of a new member: the epoch that it was set up for
	Change  *reconfig.Document
	ID      int // the replica's ID in Running
	Self    int // its ID in the next epoch, or 0 if the change removes it; of a new member: ID

	Joining   bool // it is a new member: Change.Before is not the digest of Running
	HasState  bool // it is a new member that has a checkpoint already
	Snapshots bool // its application writes snapshots

	Direct    bool  // it has direct links in the next epoch
	Overlay   bool  // it uses an overlay network
	Moved     []int // the next IDs of the remaining members, including itself, that are reached in a new way
	DropsHost bool  // the peer ports would stop admitting a host, which may be a NAT for other replicas
}

// Op is the operation that a check performs.
type Op uint8

// The operations, in the order in which a trial performs them. Only a new member performs the last three.
const (
	OpListen     Op = iota + 1 // open the replica's new ports, and keep them open until OpCheckpoint
	OpResolve                  // resolve the new host names
	OpOverlay                  // attach to the overlay network as a member of the next epoch
	OpReach                    // have each peer open its new ports, and dial it by the route that Trial.Route names
	OpCheckpoint               // write a checkpoint
	OpSpace                    // write as many bytes as the files of the next epoch take
	OpConnect                  // open a plain connection to each peer
	OpRoom                     // ask the peers for Report.Tried, and write as many bytes as Trial.Room returns
	OpRestore                  // fetch a checkpoint of the running epoch, and have the application restore it
)

// TrialCheck is one step of a trial.
type TrialCheck struct {
	Op     Op
	Peers  []config.Replica // OpReach, OpConnect: members of the next epoch
	Needed int              // how many of Peers must be reached; the owner may then stop waiting for the others
}

// TrialResult is what the owner has observed in one check.
type TrialResult struct {
	TrialCheck
	Err    error         // of the operation; that of OpRestore may be a FetchError
	Failed []error       // by index of Peers; nil for a peer that was reached
	Bytes  uint64        // OpCheckpoint: the size of the state; OpRoom: the space that was tried
	Took   time.Duration // the duration of the check
	Waited time.Duration // OpCheckpoint, OpRestore: the part of Took without work
}

// Checks returns the steps of the trial.
func (t *Trial) Checks() []TrialCheck {
	if t.Joining {
		return t.joiningChecks()
	}
	var checks []TrialCheck
	if t.Self != 0 && t.Change.Change.Renewal == nil {
		checks = append([]TrialCheck{{Op: OpListen}, {Op: OpResolve}}, t.pathChecks()...)
	}
	return append(checks, TrialCheck{Op: OpCheckpoint}, TrialCheck{Op: OpSpace})
}

// pathChecks returns nothing unless the change alters the paths between replicas. The replica must then reach a quorum.
// So f peers cannot cause a refusal, and a peer that is down does not count even if the change does not name it.
func (t *Trial) pathChecks() []TrialCheck {
	change := &t.Change.Change
	if len(t.Moved) == 0 && !t.DropsHost && !slices.ContainsFunc(change.Next.Replicas, t.isNew) {
		return nil
	}
	reach := TrialCheck{Op: OpReach, Needed: quorumOf(&change.Next) - 1}
	for _, r := range change.Next.Replicas {
		if r.ID != t.Self && !slices.Contains(change.Absent, t.runningID(r)) {
			reach.Peers = append(reach.Peers, r)
		}
	}
	if t.Overlay {
		return []TrialCheck{{Op: OpOverlay}, reach}
	}
	return []TrialCheck{reach}
}

// joiningChecks are those of a new member, which has opened its epoch already.
func (t *Trial) joiningChecks() []TrialCheck {
	if t.HasState {
		return nil
	}
	connect := TrialCheck{Op: OpConnect, Needed: quorumOf(t.Running) - 1}
	for _, r := range t.Change.Change.Next.Replicas {
		switch {
		case r.ID == t.Self:
		case r.ID < t.Self && !slices.Contains(t.Change.Change.Absent, r.ID):
			connect.Needed-- // the lower ID dials, and a voter has tried that direction
		default:
			connect.Peers = append(connect.Peers, r)
		}
	}
	if t.Direct && !t.Overlay && connect.Needed > 0 {
		return []TrialCheck{connect, {Op: OpRoom}, {Op: OpRestore}}
	}
	return []TrialCheck{{Op: OpRoom}, {Op: OpRestore}}
}

// Room returns the space that a new member needs, given its peers' Report.Tried. The f largest sizes may be false, so
// the space is unknown if no more peers have reported.
func (t *Trial) Room(reported []uint64) (bytes uint64, known bool) {
	g, _ := t.Running.Group() // it was validated when it was read
	at := len(reported) - g.OneCorrect()
	if at < 0 {
		return 0, false
	}
	return min(slices.Sorted(slices.Values(reported))[at], maxRoom) + StartBytes, true
}

// Prepared is what a replica knows during OpReach, after it has asked a peer to open its new ports.
type Prepared struct {
	Responded   bool // the peer has accepted the connection for that request
	Refused     bool // the peer has answered the request with an error
	PeerOverlay bool // the peer has answered that the overlay network reaches it
	OwnOverlay  bool // OpOverlay has succeeded
}

// Route says how OpReach verifies the path to one peer.
type Route uint8

// The routes. With the first two, the peer is not reached.
const (
	NoResponse        Route = iota // the peer does not respond
	NoOverlay                      // the overlay network does not reach it, and there are no direct links
	ByOverlay                      // the overlay network reaches both replicas; nothing remains to be dialed
	ByClientPort                   // likewise, but without direct links a replica sends questions to the client port
	ByPeerPort                     // the peer must prove its key at its peer port
	ByAssumedPeerPort              // likewise, but that port may not admit the replica's new address yet
)

// Route returns how to verify the path to a member of the next epoch.
func (t *Trial) Route(peer config.Replica, p Prepared) Route {
	isNew := t.isNew(peer)
	assumed := isNew && p.Refused // a new member cannot verify a change that replaces the operators
	overlay := p.OwnOverlay && (p.PeerOverlay || assumed)
	mayBeSilent := isNew && t.Direct // its peer port can still prove its key
	switch {
	case !p.Responded && !mayBeSilent:
		return NoResponse
	case overlay && t.Direct:
		return ByOverlay
	case overlay:
		return ByClientPort
	case !t.Direct:
		return NoOverlay
	case assumed:
		return ByAssumedPeerPort
	}
	return ByPeerPort
}

// runningID returns the ID that a member of the next epoch has in the running one, or 0 if it is new.
func (t *Trial) runningID(r config.Replica) int {
	for _, was := range t.Running.Replicas {
		if was.PublicKey.Equal(r.PublicKey) {
			return was.ID
		}
	}
	return 0
}

func (t *Trial) isNew(r config.Replica) bool { return t.runningID(r) == 0 }

func quorumOf(c *config.Cluster) int {
	g, _ := c.Group() // it was validated when it was read
	return g.Quorum()
}
