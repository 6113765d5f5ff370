package reconfig

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/wire"
)

const (
	domainVote     = "prime-change-vote-v1\x00"
	domainDecision = "prime-change-decision-v1\x00"
)

// Sizes of a decision's payload, bytes.
const (
	headSize = len(domainDecision) + 4 + 32 + 8 + 1
	voteSize = 1 + ed25519.SignatureSize
)

// decisionSize is how many bytes the payload of a decision has.
func decisionSize(votes int) int { return headSize + votes*voteSize }

// Vote is a replica's word that a change is right and that it is ready for it.
type Vote struct {
	Replica   int
	Signature [64]byte
}

// voteStatement is what a replica signs.
func voteStatement(cluster [32]byte, epoch uint32, change [32]byte, until int64) []byte {
	b := append([]byte(domainVote), cluster[:]...)
	b = binary.LittleEndian.AppendUint32(b, epoch)
	b = append(b, change[:]...)
	return binary.LittleEndian.AppendUint64(b, uint64(until))
}

func (d *Document) voteStatement(running config.Cluster) []byte {
	return voteStatement(running.ID, d.Change.Epoch, d.Digest(), d.Change.Until.UnixNano())
}

// NewVote is the vote of a replica of the running epoch, whose key is given.
func NewVote(key ed25519.PrivateKey, running config.Cluster, replica int, d *Document) Vote {
	return Vote{Replica: replica, Signature: [64]byte(ed25519.Sign(key, d.voteStatement(running)))}
}

// Check demands that a replica of the running epoch has cast the vote for this change. For the vote of a new member
// give the next configuration as the running one.
func (v Vote) Check(running config.Cluster, d *Document) error {
	r, ok := running.Replica(v.Replica)
	if !ok {
		return fault("replica", "ask a replica of the cluster", "the vote is from r%d, which is not a replica of epoch %d",
			v.Replica, running.Epoch)
	}
	if !ed25519.Verify(r.PublicKey, d.voteStatement(running), v.Signature[:]) {
		return fault("signature", fmt.Sprintf("ask r%d again, and check whether it is compromised", v.Replica),
			"the vote of r%d is not for this change", v.Replica)
	}
	return nil
}

// Decision is the votes of a quorum of the running epoch. Its payload is an ordinary update of the cluster.
type Decision struct {
	Epoch  uint32 // that it begins
	Change [32]byte
	Until  time.Time
	Votes  []Vote // of a quorum, by ascending replica
}

// NewDecision makes a decision of votes that Check accepts. Others are left out.
func NewDecision(running config.Cluster, d *Document, votes []Vote) (Decision, error) {
	g, err := running.Group()
	if err != nil {
		return Decision{}, err
	}
	var good []Vote
	for _, v := range votes {
		if v.Check(running, d) == nil {
			good = append(good, v)
		}
	}
	slices.SortFunc(good, func(a, b Vote) int { return cmp.Compare(a.Replica, b.Replica) })
	good = slices.CompactFunc(good, func(a, b Vote) bool { return a.Replica == b.Replica })
	if len(good) < g.Quorum() {
		return Decision{}, fault("votes", "start the other replicas, or wait until they are reachable",
			"%d replicas have voted for the change, but %d are required", len(good), g.Quorum())
	}
	return Decision{d.Change.Epoch, d.Digest(), d.Change.Until, good[:g.Quorum()]}, nil
}

// Payload is the update that decides.
func (d Decision) Payload() []byte {
	b := append(make([]byte, 0, decisionSize(len(d.Votes))), domainDecision...)
	b = binary.LittleEndian.AppendUint32(b, d.Epoch)
	b = append(b, d.Change[:]...)
	b = binary.LittleEndian.AppendUint64(b, uint64(d.Until.UnixNano()))
	b = append(b, byte(len(d.Votes)))
	for _, v := range d.Votes {
		b = append(append(b, byte(v.Replica)), v.Signature[:]...)
	}
	return b
}

// parseDecision is the inverse of Payload.
func parseDecision(b []byte) (d Decision, ok bool) {
	// The length excludes most updates without a read of their payload, which is rarely in the CPU's cache.
	if len(b) < headSize || (len(b)-headSize)%voteSize != 0 || !bytes.HasPrefix(b, []byte(domainDecision)) {
		return d, false
	}
	if count := int(b[headSize-1]); len(b) != decisionSize(count) {
		return d, false
	}
	b, votes := b[len(domainDecision):], b[headSize:]
	d.Epoch = binary.LittleEndian.Uint32(b)
	d.Change = [32]byte(b[4:])
	d.Until = time.Unix(0, int64(binary.LittleEndian.Uint64(b[36:])))
	for v := range slices.Chunk(votes, voteSize) {
		d.Votes = append(d.Votes, Vote{int(v[0]), [64]byte(v[1:])})
	}
	return d, true
}

// Ballot finds decisions among the updates of an epoch. Every replica finds the same ones.
type Ballot struct {
	cluster [32]byte
	epoch   uint32 // that the decision begins
	quorum  int
	keys    map[int]ed25519.PublicKey
	late    atomic.Uint64 // see Late
}

// NewBallot is the ballot of an epoch.
func NewBallot(running config.Cluster) (*Ballot, error) {
	g, err := running.Group()
	if err != nil {
		return nil, err
	}
	b := &Ballot{cluster: running.ID, epoch: running.Epoch + 1, quorum: g.Quorum(), keys: map[int]ed25519.PublicKey{}}
	for _, r := range running.Replicas {
		b.keys[r.ID] = r.PublicKey
	}
	return b, nil
}

// Decides reports whether an update, ordered at that time in Unix nanoseconds, decides a change, and which. For other
// updates it compares a prefix. For one that pretends to be a decision it verifies at most the signatures of a quorum.
func (b *Ballot) Decides(payload []byte, ordered int64) (change [32]byte, ok bool) {
	u := wire.Update{Payload: payload}
	b.Examine(&u)
	return b.Ends(&u, ordered)
}
