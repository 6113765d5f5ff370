package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/peerinfo"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/server/datadir"
)

// A replica runs a built-in application if nothing else was configured, so one mistake can give f+1 replicas the same
// wrong results, which clients accept. Such a replica therefore serves clients only after a quorum has reported the
// same application, and not while f+1 peers report another. f Byzantine replicas can prevent neither.

// notBuiltIn is Report.BuiltIn for every other application.
const notBuiltIn = "none"

var (
	errUnconfirmed = errors.New("too few peers have reported that they run the same built-in application, so this " +
		"replica withholds its results; start them, and compare app.kind and app.store_bytes in their node.toml")
	errOutvoted = errors.New("f+1 other replicas run another application, so this replica withholds its results; " +
		"correct app.kind or app.store_bytes in node.toml, or start the program that embeds the replica")
)

// resultGate decides whether clients get the results of a built-in application. It outlasts the epochs, and is safe
// for concurrent use. A nil gate belongs to another application, and is always open.
type resultGate struct {
	mu      sync.Mutex
	state   error           // errUnconfirmed, errOutvoted, or nil while results are released
	current context.Context // ends when the state changes
	change  context.CancelFunc
}

// noteApplication prepares the comparison of the replica's application with those of its peers.
func (o *opening) noteApplication(cfg config.Config, a app.Application) {
	if !datadir.IsBuiltIn(a) {
		return
	}
	o.builtIn = cfg.Node.App.Kind
	if o.builtIn == "store" { // whose size, in pages, is part of its state
		o.builtIn += fmt.Sprintf(" of %d KiB", cfg.Node.App.StoreBytes>>12<<2)
	}
	if o.answers(cfg) && o.Transport == nil {
		o.results = &resultGate{state: errUnconfirmed}
		o.results.current, o.results.change = context.WithCancel(context.Background())
	}
}

// reportedSetup returns the settings that a new member copies from this replica.
func (o *opening) reportedSetup(n config.Node) peerinfo.Setup {
	s := peerinfo.Setup{App: n.App.Kind, Preset: string(n.Preset), Paced: n.Network.UplinkBits != 0}
	switch {
	case o.builtIn == notBuiltIn && slices.Contains([]string{"echo", "digest", "store"}, s.App):
		s.App = config.AppEmbedded
	case s.App == "store":
		s.StoreBytes = n.App.StoreBytes
	}
	wan := config.WAN()
	tuned := n.Timing.Propose != wan.Timing.Propose || n.Queues.RequestBytes != wan.Queues.RequestBytes
	if n.Preset == config.PresetWAN && s.Paced && tuned { // node.toml has no name for this preset
		s.Preset = "geo"
	}
	return s
}

// count applies the reports of one epoch: whether a quorum has the same application, and whether f+1 have another.
func (g *resultGate) count(quorum, contradicted bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	was := g.state
	switch {
	case contradicted:
		g.state = errOutvoted
	case quorum:
		g.state = nil
	case was == errOutvoted:
		g.state = errUnconfirmed
	}
	if g.state != was {
		g.change()
		g.current, g.change = context.WithCancel(context.Background())
	}
}

// check returns why results are withheld, or nil, and a context that ends when that changes.
func (g *resultGate) check() (context.Context, error) {
	if g == nil {
		return context.Background(), nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.current, g.state
}

// await is check, but waits for the peers' reports until ctx ends.
func (g *resultGate) await(ctx context.Context) (context.Context, error) {
	for {
		current, err := g.check()
		if err != errUnconfirmed {
			return current, err
		}
		select {
		case <-current.Done():
		case <-ctx.Done():
			return current, err
		}
	}
}

// undecided reports whether the gate waits for reports.
func (g *resultGate) undecided() bool {
	_, err := g.check()
	return err == errUnconfirmed
}

// otherBuiltIn describes a peer's application if its report shows that exactly one of the two is built in, or that they
// are different built-in ones.
func (c *comparison) otherBuiltIn(r *membership.Report) string {
	own := c.opening.builtIn
	switch {
	case r.BuiltIn == own:
		return ""
	case own == notBuiltIn:
		return "a built-in application of prime run"
	}
	return "another application than the built-in " + own
}

// countBuiltIns updates the gate. The caller holds mu.
func (c *comparison) countBuiltIns() {
	g, err := c.cfg.Cluster.Group()
	if c.opening.results == nil || err != nil {
		return
	}
	same, other := 1, 0
	for i := range c.peers {
		if p := &c.peers[i]; p.builtIn != "" {
			other++
		} else if !p.comparedAt.IsZero() {
			same++
		}
	}
	c.opening.results.count(same >= g.Quorum(), other > g.F())
}
