package node

import (
	"fmt"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/core/effect"
)

// diverged ends the replica because what it has executed, or its application's state, is not that of correct ones.
func (n *Node) diverged(d *effect.Divergence) {
	next := "let it join anew"
	if n.trust != nil && n.deliver.Standing().Way == app.EnginesWay {
		news, again, err := n.trust.Contradicted(d, n.deliver.Name())
		switch {
		case !news: // it is about what was made before the replica took over the others' state
			n.log.Info("other replicas contradict a state that has been replaced meanwhile", "ordinal", d.Ordinal)
			return
		case err != nil:
			n.log.Error("this replica cannot remember that its state is wrong, and may restore it when it is started again",
				"error", err)
		case again:
			next = "it had gone on from their state, so the application is wrong, and this replica does not start before " +
				"that is mended: see " + delivery.DownFile + " in its folder"
		default:
			next = "started again, it takes over their state"
		}
	}
	what := fmt.Sprintf("its checkpoint of ordinal %d is %s, and f+1 other replicas have %s: %s. Do all replicas run the "+
		"same application, in one version and with the same [app] in node.toml? This one runs %s: compare it with the "+
		"others, and make it equal everywhere. Otherwise the application is not deterministic (equal records must give "+
		"equal snapshots), or this machine is faulty",
		d.Ordinal, d.Own, d.Others, next, n.deliver.Name())
	if !n.crash.CompareAndSwap(nil, &what) {
		return
	}
	n.loop.submits.close()
	n.log.Error("this replica's state is wrong, and it stops; the others go on without it", "what", what)
	go n.CloseNow()
}

// defective ends the replica because its application broke its contract.
func (n *Node) defective(err error) {
	what := firstLine(err.Error())
	if !n.crash.CompareAndSwap(nil, &what) {
		return
	}
	n.loop.submits.close()
	go n.CloseNow()
}
