package node

import (
	"errors"
	"fmt"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/core/effect"
)

// diverged ends the replica because what it has executed, or its application's state, is not that of correct ones.
func (n *Node) diverged(d *effect.Divergence) {
	next := "replace the replica"
	if n.trust != nil && n.deliver.Standing().Way == app.EnginesWay {
		news, again, err := n.trust.Contradicted(d, n.deliver.Name())
		switch {
		case !news: // it is about what was made before the replica took over the others' state
			n.log.Info("other replicas contradict a state that has since been replaced", "ordinal", d.Ordinal)
			return
		case err != nil:
			n.log.Error("cannot record that this replica's state has diverged; a restart may restore the diverged state",
				"error", err)
		case again:
			next = "it diverged again after installing their state, so the application is faulty, and this replica will not " +
				"start until that is fixed: see " + delivery.DownFile + " in its data directory"
		default:
			next = "after a restart it installs their state"
		}
	}
	what := fmt.Sprintf("its checkpoint of ordinal %d is %s, but f+1 other replicas have %s: %s. Check that all "+
		"replicas run the same application and version, with the same [app] section in node.toml; this replica runs %s. "+
		"If they do, the application is not deterministic (equal records must give equal snapshots), or this machine "+
		"is faulty", d.Ordinal, d.Own, d.Others, next, n.deliver.Name())
	if !n.crash.CompareAndSwap(nil, &what) {
		return
	}
	n.loop.submits.close()
	n.log.Error("this replica's state has diverged, so it is stopping; the other replicas continue without it",
		"what", what)
	go n.CloseNow()
}

// defective ends the replica because its application broke its contract, or its database failed.
func (n *Node) defective(err error) {
	what := firstLine(err.Error())
	if !n.crash.CompareAndSwap(nil, &what) {
		return
	}
	if defect := (*delivery.Defect)(nil); !errors.As(err, &defect) { // the program may look for its own error
		whole := fmt.Errorf("%w: %w", ErrCrashed, err)
		n.unusable.Store(&whole)
	}
	n.loop.submits.close()
	go n.CloseNow()
}
