package inject

import (
	"encoding/binary"
	"path/filepath"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/transport/emulate"
	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/transport"
)

// WANFlag makes the links between replicas those of a wide-area network.
type WANFlag struct {
	WAN string `name:"wan" placeholder:"PROFILE|FILE" help:"For tests: emulate the links between replicas: lan, us-wide, four-sites, global or a TOML profile."`
}

// WANProfile is the network that was asked for, fit for n replicas; nil: no emulation.
func (f WANFlag) WANProfile(n int) (*wan.Profile, error) {
	if f.WAN == "" {
		return nil, nil
	}
	p, err := wan.Find(f.WAN)
	if err == nil {
		err = p.Validate(n)
	}
	if err == nil {
		return &p, nil
	}
	problems := config.Problems(err)
	if len(problems) == 0 {
		return nil, commandline.UsageError(err)
	}
	for _, problem := range problems {
		if problem.File == "" {
			problem.File = "--wan " + f.WAN
		}
	}
	return nil, err
}

// Options make a replica send through the links of the network that was asked for, and one whose strings are pulled
// through links in any case, perfect ones if no others were asked for.
func (f WANFlag) Options(cfg config.Config, faults *Replica) ([]prime.Option, error) {
	n := len(cfg.Cluster.Replicas)
	p, err := f.WANProfile(n)
	if err != nil {
		return nil, err
	}
	var list []prime.Option
	if faults != nil {
		list = faults.options()
		if p == nil {
			p = &wan.Profile{}
		}
	}
	if p == nil {
		return nil, nil
	}
	o := emulate.Options{Self: cfg.Node.ID, Replicas: n, Seed: binary.LittleEndian.Uint64(cfg.Cluster.ID[:])}
	return append(list, prime.WithWrappedTransport(func(t transport.Transport) (transport.Transport, error) {
		links, err := emulate.Wrap(t, *p, o)
		if faults != nil && err == nil {
			faults.links.use(links)
		}
		return links, err
	})), nil
}

// Far is the one-way delay from which replicas get the timers of a wide-area network.
const Far = time.Millisecond

// WANSettings are the settings and arguments of replicas in that network, of a group of these sizes on this machine.
func (f WANFlag) WANSettings(sizes group.Group) (node config.Node, args []string, err error) {
	node, _ = config.PresetLocal.NodeFor(sizes.N())
	p, err := f.WANProfile(sizes.N())
	if p == nil {
		return node, nil, err
	}
	if p.Slowest(sizes.N()) >= Far {
		node = config.WAN()
		node.Network.DSCP = false
		node.Network.DialMin = config.Local().Network.DialMin // connections are made by the machine's own network
	}
	source := f.WAN
	if _, ok := wan.Preset(source); !ok {
		if source, err = filepath.Abs(source); err != nil {
			return node, nil, err
		}
	}
	return node, []string{"--wan", source}, nil
}
