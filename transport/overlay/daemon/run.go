package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/defaultlog"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/unixsock"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/transport/overlay"
)

// startsFile, in a node's folder, says how often the node has started.
const startsFile = "starts"

// MaxPaths is the most paths that messages can take.
const MaxPaths = topology.MaxPaths

// Options are how a node runs. Only Dir is required.
type Options struct {
	Dir    string       // the node's folder, with the cluster.toml of the replicas in it
	Listen string       // host:port for neighbours; "": the address in the topology
	Attach string       // host:port for replicas; "": 100 ports above that address
	Paths  int          // how many without a common node every message takes, at most MaxPaths; 0: all ways there are
	Logger *slog.Logger // nil: warnings and errors go to slog.Default()

	// Prepare may change what the node is made with, each time that it starts; nil: it stays as it is.
	Prepare func(*overlay.NodeOptions) error
	// Ready is told of the node when it serves replicas, also when it has started anew. It must not wait. Nil: nobody is.
	Ready func(*overlay.Node)
}

// Run runs the node until ctx ends.
func Run(ctx context.Context, o Options) error {
	o.Logger = defaultlog.Or(o.Logger)
	if o.Paths < 0 || o.Paths > MaxPaths {
		return fmt.Errorf("overlay: Paths is %d: it must be 0..%d", o.Paths, MaxPaths)
	}
	for {
		if again, err := live(ctx, &o); err != nil || !again {
			return err
		}
	}
}

// live runs the node until it is to end, or to start again with a newer topology.
func live(ctx context.Context, o *Options) (again bool, err error) {
	f, err := topology.Open(o.Dir)
	if err != nil {
		return false, err
	}
	site := f.Topology.Site(f.Topology.Node(f.Self).Site)
	c, err := openCluster(f, site.Replicas, o.Logger)
	if err != nil {
		return false, err
	}
	newer := make(chan *topology.Topology, 1)
	options := overlay.NodeOptions{
		Self: f.Self, Topology: f.Topology, Key: f.Key, Listen: o.Listen, Logger: o.Logger,
		Replicas: c.replicas(), Knock: c.knock, Operators: f.Operators, Renew: func(t *topology.Topology) {
			select {
			case newer <- t:
			default: // there is one already
			}
		},
	}
	for i := range options.Paths {
		options.Paths[i] = o.Paths
	}
	n, err := o.start(&options)
	if err != nil {
		return false, err
	}
	socket, err := unixsock.Listen(o.Dir, statusSocket)
	if err != nil {
		return false, errors.Join(err, n.Close())
	}
	socket.Log = o.Logger
	go answer(socket, n)
	if o.Ready != nil {
		o.Ready(n)
	}
	following, end := context.WithCancel(ctx)
	followed := make(chan struct{})
	go func() {
		defer close(followed)
		c.follow(following, n.Admit)
	}()
	again = successor(ctx, o.Logger, f, newer) != nil
	end()
	<-followed
	return again, errors.Join(socket.Close(), n.Close())
}

// start makes the node and starts it.
func (o *Options) start(made *overlay.NodeOptions) (*overlay.Node, error) {
	if o.Prepare != nil {
		if err := o.Prepare(made); err != nil {
			return nil, err
		}
	}
	var err error
	if made.Epoch, err = nextStart(o.Dir); err != nil {
		return nil, err
	}
	at := o.Attach
	if at == "" {
		if at, err = overlay.AttachAddress(made.Topology.Node(made.Self)); err != nil {
			return nil, err
		}
	}
	if made.Attach, err = address.Listen(at); err != nil {
		return nil, fmt.Errorf("cannot listen for replicas on %s: %w; %s, or choose another one", at, err,
			address.ListenRemedy(err))
	}
	n, err := overlay.NewNode(*made)
	if err != nil {
		return nil, errors.Join(err, made.Attach.Close())
	}
	if err := n.Start(); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// nextStart counts the starts of a node, before anything is signed in the new life.
func nextStart(dir string) (uint64, error) {
	path := filepath.Join(dir, startsFile)
	text, err := vfs.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	const bits = 20 // other nodes could refuse a larger count
	before, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, bits)
	if err != nil {
		before = 0 // the others tell a node how often it has started
	}
	return before + 1, fsutil.Replace(path, fmt.Appendln(nil, before+1))
}

// missingCluster is what is wrong with a folder that does not say who the replicas are.
func missingCluster(file string) error {
	return &config.Problem{File: file, What: "it does not exist",
		Remedy: "get it from an operator: it lists the replicas that may attach"}
}
