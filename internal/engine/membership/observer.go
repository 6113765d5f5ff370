package membership

import (
	"bytes"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/group"
)

// observer holds the inputs of all rules: the configuration, the replica's own status, and its peers' recent answers.
// The Member shares it with its epochTracker. The only effect of its methods is that questions are asked.
type observer struct {
	cfg    Config
	group  group.Group
	digest Digest   // of cfg.Cluster
	own    []string // the session keys that the replica has, or had in this epoch
	others []Peer   // the other members of the epoch
	self   Self     // as of this step
	inquiry
}

// anyKey returns p without its session key, which it may have rotated. The answer is then not authenticated, and
// counts only as far as its own signatures prove it.
func anyKey(p Peer) Peer {
	p.Key = ""
	return p
}

// isSelf reports whether a member of any epoch has this replica's identity key.
func (o *observer) isSelf(r config.Replica) bool {
	self, _ := o.cfg.Cluster.Replica(o.cfg.Self)
	return bytes.Equal(r.Permanent(), self.Permanent())
}

// inEpoch reports whether a peer runs the replica's epoch. The number alone does not decide: another change may have
// begun an epoch with the number for which a new replica was set up. r may be nil.
func (o *observer) inEpoch(r *Report) bool {
	return r != nil && r.Epoch == o.cfg.Cluster.Epoch && r.Config == o.digest
}

// withF returns the replica's configuration with at least the given f, for counting confirmations.
func (o *observer) withF(f int) *config.Cluster {
	c := o.cfg.Cluster
	c.F = max(c.F, f)
	return &c
}

// find returns a peer's copy of the change with a digest, or nil.
func (o *observer) find(p Peer, change [32]byte) *claim {
	c := o.ask(Question{Topic: AskFind, To: p, Change: change})
	if c == nil || len(c.Changes) == 0 || c.digest != change {
		return nil
	}
	return c
}

// chainQuestion asks a peer for all changes after the replica's epoch.
func (o *observer) chainQuestion(p Peer) Question {
	return Question{Topic: AskChain, To: p, Epoch: o.cfg.Cluster.Epoch}
}

// chainOf returns the changes that a peer shows after the replica's epoch. The claim is nil if the peer has not
// answered. The chain is also nil if the claim is empty or invalid.
func (o *observer) chainOf(p Peer) (*claim, *verifiedChain) {
	q := o.chainQuestion(anyKey(p))
	c := o.ask(q)
	if c == nil {
		return nil, nil
	}
	chain := o.verifyChain(c)
	if chain == nil && len(c.Changes) > 0 {
		o.dropDocuments(q)
	}
	return c, chain
}

// rostersQuestion asks for signed rosters that lead from the replica's epoch to that of a peer.
func (o *observer) rostersQuestion(source Peer) Question {
	return Question{Topic: AskRosters, To: source, Trusted: string(succession.MembersOf(&o.cfg.Cluster).Encode())}
}

// ledgerOf returns the rosters that another member shows for the window that ends with an epoch.
func (o *observer) ledgerOf(r config.Replica, to uint32) succession.Chain {
	if o.isSelf(r) {
		return nil
	}
	if a := o.ask(Question{Topic: AskLedger, To: peerOf(&r), Epoch: to}); a != nil {
		return a.Rosters
	}
	return nil
}
