package node

import (
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// conviction is what this replica knows against one that has been proven faulty.
type conviction struct {
	proof *wire.Evidence // nil: it is known without, from an image of the core
	told  clock.Instant  // when the culprit is told next …
	wait  time.Duration  // … and how long after that again
}

// A convicted replica is told once a second at first, and then less and less often: it does not listen while it goes
// through its log, and forgets what it heard if its folder is put back once more.
const (
	tellFirst = time.Second
	tellLast  = time.Minute
)

// convict tells people, once, that a replica has been proven faulty.
func (o *outlet) convict(e *wire.Evidence) {
	culprit := e.First.Sender
	if o.convicted[culprit.Index()] != nil {
		return
	}
	proof := *e // the output's is used again
	o.convicted[culprit.Index()] = &conviction{proof: &proof}
	if culprit == o.egress.self {
		o.excluded(proven(crime(e)))
		return
	}
	o.log.Error("a replica is proven faulty: "+crime(e)+"; treat it as compromised",
		"replica", culprit.String(), "first", e.First.Digest.String(), "second", e.Second.Digest.String())
}

// recall notes whom the core knows to be faulty, after a start from an image: that says no more of them.
func (o *outlet) recall(faulty group.Set) {
	for id := range faulty.All() {
		if o.convicted[id.Index()] != nil {
			continue
		}
		o.convicted[id.Index()] = &conviction{}
		if id == o.egress.self {
			o.excluded(proven("it signed two conflicting messages"))
		}
	}
}

// crime is what evidence proves, for people.
func crime(e *wire.Evidence) string {
	switch e.First.Kind {
	case wire.KindPart:
		return "it signed a RECON with an invalid erasure-coded fragment"
	case wire.KindPreorderRequest:
		return "it signed two requests with the same sequence number"
	case wire.KindSummary:
		return "it signed two conflicting PO-SUMMARYs"
	case wire.KindPrePrepare:
		return "it signed two proposals for the same ordinal and view"
	default:
		return "it signed two " + e.First.Kind.String() + " messages that conflict within one view"
	}
}

// tellConvicted tells replicas that have been proven faulty so, whenever they are connected: they may not have been
// when the proof was found, and their users have to hear it from them.
func (n *Node) tellConvicted(now clock.Instant) {
	o := n.outlet
	for i, c := range o.convicted {
		culprit := group.FromIndex(i)
		if c == nil || c.proof == nil || culprit == n.self || c.proof.First.Kind == wire.KindReport { // too large
			continue
		}
		if !n.connectedTo(culprit) {
			c.told, c.wait = now, tellFirst
			continue
		}
		if now < c.told {
			continue
		}
		o.send([]effect.Send{{To: group.SetOf(culprit), Class: wire.Bounded, Msg: c.proof}})
		c.wait = min(max(2*c.wait, tellFirst), tellLast)
		c.told = now.Add(c.wait)
	}
}

// connectedTo reports whether there is a link to a peer.
func (n *Node) connectedTo(id group.ID) bool {
	for _, p := range n.net.Peers() {
		if p.ID == int(id) {
			return p.Connected
		}
	}
	return false
}
