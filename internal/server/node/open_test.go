package node

import (
	"cmp"
	"errors"
	"fmt"
	"sync"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/server/datadir"
)

// lastOpened has the last node of each data directory.
var lastOpened sync.Map

type opened struct {
	*Node
	release func() error
}

// openNode opens the data directory, makes the plan and opens the node, as package replica does. Without o.Vouch the
// replica has no port. A copied directory counts as moved.
func openNode(cfg config.Config, a app.Application, o Options) (n *Node, err error) {
	if last, ok := lastOpened.Load(cfg.Dir); ok {
		select {
		case <-last.(*opened).Done():
			last.(*opened).release()
		default:
		}
	}
	if o.Dir, err = datadir.Open(cfg.Dir); err != nil {
		return nil, err
	}
	s, err := o.Dir.Situation(cfg)
	s.NoPort, s.Moved = o.Vouch == nil, true
	if o.Plan = membership.Start(s); o.Plan.Refusal != membership.NotRefused {
		err = cmp.Or(o.Dir.MarkerError(s.Durable), fmt.Errorf("refusal %d", o.Plan.Refusal))
	}
	if err == nil {
		n, err = Open(cfg, a, o)
	}
	if err != nil {
		return nil, errors.Join(err, o.Dir.Close())
	}
	last := &opened{n, sync.OnceValue(o.Dir.Close)}
	lastOpened.Store(cfg.Dir, last)
	go func() {
		<-n.Done()
		last.release()
		lastOpened.CompareAndDelete(cfg.Dir, last)
	}()
	return n, nil
}
