package node

import (
	"math"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
)

// leastAdmitted is how many updates from the client port may wait to be introduced, however small the flow-control
// window is. Four replicas together then accept everything that one client can have outstanding by default.
const leastAdmitted = 256

// Admission limits how many signed updates from the client port wait to be introduced: about one flow-control window
// (docs/adr/0056-overload.md). A client whose update waited longer would submit it to a second replica, and the cluster
// would order both copies. The replica's own program does not do that, so its updates are not counted.
//
// An Admission is used by one goroutine.
type Admission struct {
	node *Node
	// places is the position of each admitted update that may still wait, among all that the node has accepted.
	places []int64
}

// Admission returns a new Admission for the node's client port.
func (n *Node) Admission() *Admission { return &Admission{node: n} }

// Submit is Node.Submit. It does not check Capacity.
func (a *Admission) Submit(u wire.Update) error {
	err := a.node.Submit(u)
	if err == nil && a.limited() {
		a.places = append(a.places, int64(a.node.submitted.Load()))
	}
	return err
}

// Capacity returns how many more updates may be submitted now; 0 or less if the replica is overloaded.
func (a *Admission) Capacity() int {
	if !a.limited() {
		return math.MaxInt
	}
	// Updates leave in the order in which they were accepted, whether they are introduced or refused.
	l, gone := a.node.loop, int64(a.node.submitted.Load())
	queued, _ := l.submits.load()
	gone -= int64(queued) + l.waiting.Load()
	for len(a.places) > 0 && a.places[0] <= gone {
		a.places = a.places[1:]
	}
	return max(int(l.window.Load()), leastAdmitted) - len(a.places)
}

// limited reports whether the cluster has flow control. The core of rules 1 has none.
func (a *Admission) limited() bool {
	c := &a.node.cfg.Cluster
	return c.Auth == config.AuthClient && feature.FlowControl.In(c.Rules)
}
