// Package procs runs all replicas of one cluster on this machine, each as a process of its own, or finds those that run
// already. The demo and the benchmark use it.
//
// A cluster that Start has made never outlives the program that made it: Stop ends every process, and where the system can,
// a program that dies takes them along.
package procs

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/control"
	"github.com/primebft/prime/internal/sys/ports"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Options says which cluster to make and how to run it.
type Options struct {
	Command []string           // the program prime, and what comes before its command
	Dir     string             // folder to make
	Group   group.Group        //
	Auth    config.Auth        //
	Node    config.Node        // settings of every replica; the id is set for each
	Vary    func(*config.Node) // changes the settings of the replica with that id; nil: all have the same
	Proof   config.Proof
	Shares  func(*config.Cluster) ([][]byte, error) // makes everybody's key shares where Proof needs them; nil: it needs none
	Limits  config.Limits
	RunArgs func(id int) []string // of prime run besides --dir; nil: none
	Env     []string              // for every replica, beside that of this program
	Ready   time.Duration         // how long the replicas may take to connect
	// Heard is given every line that a replica prints on standard output, on a goroutine of that replica's; with it, Tell
	// writes to standard input. nil: neither is used.
	Heard func(id int, line []byte)
	// Prepare is called with the cluster and its folder before the first replica starts; nil: there is
	// nothing to do.
	Prepare func(c config.Cluster, dir string) error
	// AnyReader lets any key read.
	AnyReader bool
	// SecureClients, if not 0, makes the cluster secure, with that many listed clients.
	SecureClients int
	// FirstClientReads makes the first of them a reader, as prime init does.
	FirstClientReads bool
}

// Cluster is the replicas of one cluster on this machine.
type Cluster struct {
	Dir      string
	Config   config.Cluster
	Replicas []*Replica // by ascending id, 1..n

	ClientKeys []ed25519.PrivateKey // of listed clients
}

// attempts is how many times Start tries other ports when some are taken.
const attempts = 8

// Start makes a cluster in a folder of its own and starts every replica; it returns when all of them are connected to a
// quorum. What cannot be started is stopped again; the folder is left to the caller.
func Start(ctx context.Context, o Options) (*Cluster, error) {
	var last error
	for try := range attempts {
		dir := o.Dir
		if try > 0 { // a folder in which a replica has started is not started again
			dir = filepath.Join(o.Dir, "again"+strconv.Itoa(try))
		}
		c, err := o.start(ctx, dir)
		if err == nil {
			return c, nil
		}
		last = err
		if !errors.Is(err, errPortTaken) {
			break
		}
	}
	return nil, last
}

// errPortTaken means that another program took a port between our looking and a replica's listening.
var errPortTaken = errors.New("a port was taken")

// create writes the directories of a cluster on free ports.
func (o *Options) create(dir string) (*Cluster, error) {
	if o.Node.Admin.Listen == "" {
		o.Node.Admin.Listen = config.AdminOff // its usual port could be one that another cluster has chosen
	}
	base, err := ports.Reserve(2 * o.Group.N())
	if err != nil {
		return nil, err
	}
	members, err := config.Layout(o.Group, base, nil, "")
	if err != nil {
		return nil, err
	}
	plan := config.Cluster{
		Name: config.DefaultName, F: o.Group.F(), K: o.Group.K(), Auth: o.Auth, Proof: o.Proof, AnyClient: true, Limits: o.Limits,
		Replicas: members, AnyReader: o.AnyReader, AllowReplicaUpdates: true,
	}
	var keys []ed25519.PrivateKey
	for range o.SecureClients {
		public, key, err := ed25519.GenerateKey(nil)
		if err != nil {
			return nil, err
		}
		plan.Secure([32]byte(public))
		keys = append(keys, key)
	}
	if o.FirstClientReads && len(keys) > 0 {
		plan.Readers = [][32]byte{plan.Clients[0]}
	}
	var secrets [][]byte
	if o.Shares != nil {
		if secrets, err = o.Shares(&plan); err != nil {
			return nil, err
		}
	}
	made, err := config.CreateWith(dir, plan, o.Node, secrets)
	if err != nil {
		return nil, err
	}
	c := &Cluster{Dir: dir, Config: made, ClientKeys: keys}
	if len(keys) > 0 { // so that a cluster that is kept can be used
		err = config.WriteClientKey(filepath.Join(dir, config.ClientKeyFile), keys[0])
	}
	return c, errors.Join(err, o.vary(c))
}

func (o *Options) start(ctx context.Context, dir string) (*Cluster, error) {
	c, err := o.create(dir)
	if err != nil {
		return nil, err
	}
	if o.Prepare != nil {
		if err := o.Prepare(c.Config, dir); err != nil {
			return nil, err
		}
	}
	for _, m := range c.Config.Replicas {
		args := slices.Clone(o.Command)
		args = append(args, "run", "--dir", folder(dir, m.ID))
		if o.RunArgs != nil {
			args = append(args, o.RunArgs(m.ID)...)
		}
		r := &Replica{ID: m.ID, Folder: folder(dir, m.ID), command: args, env: o.Env}
		if o.Heard != nil {
			r.heard = func(line []byte) { o.Heard(m.ID, line) }
		}
		if r.child, err = spawn(args, o.Env, filepath.Join(r.Folder, LogFile), r.heard); err != nil {
			c.Stop()
			return nil, fmt.Errorf("r%d cannot be started: %w", m.ID, err)
		}
		c.Replicas = append(c.Replicas, r)
	}
	ctx, cancel := context.WithTimeout(ctx, o.Ready)
	defer cancel()
	for _, r := range c.Replicas {
		if err := r.child.waitReady(ctx); err != nil {
			err = fmt.Errorf("r%d did not become ready: %w", r.ID, err)
			if strings.Contains(r.child.tail(), syscall.EADDRINUSE.Error()) {
				err = errors.Join(errPortTaken, err)
			}
			c.Stop()
			return nil, err
		}
	}
	return c, nil
}

// vary writes the settings of replicas that are not those of all.
func (o *Options) vary(c *Cluster) error {
	if o.Vary == nil {
		return nil
	}
	for _, m := range c.Config.Replicas {
		node := o.Node
		node.ID = m.ID
		o.Vary(&node)
		if err := vfs.WriteFile(filepath.Join(folder(c.Dir, m.ID), config.NodeFile), node.Encode(), 0o644); err != nil {
			return err
		}
	}
	return nil
}

func folder(dir string, id int) string { return filepath.Join(dir, "r"+strconv.Itoa(id)) }

// Attach finds the replicas that run in dir, which is the directory of a cluster or of one replica. There may be
// none. Stop leaves attached replicas running.
func Attach(ctx context.Context, dir string) (*Cluster, error) {
	made, err := config.LoadCluster(filepath.Join(dir, config.ClusterFile))
	if err != nil {
		return nil, err
	}
	c, candidates := &Cluster{Dir: dir, Config: made}, []string{dir}
	for _, m := range made.Replicas {
		candidates = append(candidates, folder(dir, m.ID))
	}
	for _, at := range candidates {
		conn, err := control.Dial(ctx, at)
		if errors.Is(err, control.ErrNotRunning) || errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", at, err)
		}
		c.Replicas = append(c.Replicas, &Replica{ID: conn.Info().Replica, Folder: at, pid: lockHolder(at)})
		_ = conn.Close()
	}
	return c, nil
}

// Remote reports whether no replica of the cluster can be observed on this machine.
func (c *Cluster) Remote() bool { return len(c.Replicas) == 0 }

// Running are the replicas that have not ended and are not paused, by ascending id.
func (c *Cluster) Running() []*Replica {
	var list []*Replica
	for _, r := range c.Replicas {
		if r.Running() {
			list = append(list, r)
		}
	}
	return list
}

// Replica finds one by its id; nil if there is none.
func (c *Cluster) Replica(id int) *Replica {
	for _, r := range c.Replicas {
		if r.ID == id {
			return r
		}
	}
	return nil
}

// stopLimit is how long replicas get to stop by themselves. There is no work left when they are asked to.
const stopLimit = 10 * time.Second

// Stop ends every process that Start began, politely at first, and returns when they have ended.
func (c *Cluster) Stop() {
	var children []*child
	for _, r := range c.Replicas {
		if child := r.now(); child != nil {
			children = append(children, child)
			child.terminate()
		}
	}
	limit := time.After(stopLimit)
	for _, child := range children {
		select {
		case <-child.ended:
		case <-limit:
			limit = closed() // the time is over for the others, too
			child.Kill()
		}
	}
}

func closed() <-chan time.Time {
	c := make(chan time.Time)
	close(c)
	return c
}
