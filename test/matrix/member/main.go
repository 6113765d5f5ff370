// Command member is the program that the matrix test runs: a replica with the options of prime.Open that prime run
// lacks, or the application at a replica's socket.
//
//	member replica --dir DIR [--snapshots [--snapshots-since VERSION]] [--own-transport] [--no-clients]
//	member application --dir DIR [--snapshots [--snapshots-since VERSION]]
//
// Like prime run, a replica prints "ready" on standard error, and stops at SIGTERM.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/mesh"
)

var (
	dir            = flag.String("dir", "", "the replica's data directory")
	snapshots      = flag.Bool("snapshots", false, "the application has snapshots")
	snapshotsSince = flag.Int("snapshots-since", 0, "the application version that added the snapshots")
	ownTransport   = flag.Bool("own-transport", false, "use prime.WithTransport")
	noClients      = flag.Bool("no-clients", false, "use prime.WithoutClients")
)

func main() {
	commands := map[string]func(context.Context) error{"replica": runReplica, "application": runApplication}
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: member replica|application --dir DIR [flags]")
		os.Exit(2)
	}
	_ = flag.CommandLine.Parse(os.Args[2:]) // exits on an error
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := commands[os.Args[1]](ctx); err != nil {
		fmt.Fprintln(os.Stderr, "member:", err)
		os.Exit(1)
	}
}

// runReplica runs a replica until ctx ends.
func runReplica(ctx context.Context) error {
	cfg, err := prime.LoadConfig(*dir)
	if err != nil {
		return err
	}
	options := []prime.Option{prime.WithLogger(slog.Default()), prime.WithControlSocket()}
	if *noClients {
		options = append(options, prime.WithoutClients())
	}
	if *ownTransport {
		links, err := newTransport(cfg)
		if err != nil {
			return err
		}
		options = append(options, prime.WithTransport(links))
	}
	r, err := open(cfg, options)
	if err != nil {
		return err
	}
	go func() {
		if r.Ready(ctx) == nil {
			fmt.Fprintln(os.Stderr, "ready")
		}
	}()
	select {
	case <-r.Done():
	case <-ctx.Done():
	}
	_ = r.Close() // work that is left undone is no failure
	return r.Err()
}

// open starts the replica with the application in this process, or with the application socket as prime run does.
func open(cfg prime.Config, options []prime.Option) (*prime.Replica, error) {
	if cfg.Node.App.Kind != "socket" {
		return prime.Open(cfg, new(hasher).application(), options...)
	}
	changes, _ := reconfig.OpenChain(cfg.Dir) // prime.Open reports the error
	setup := membership.SetupOf(&cfg)
	socket := appsocket.New(appsocket.Info{Replica: cfg.Node.ID, Cluster: cfg.Cluster.ID,
		Epoch: reconfig.FirstEpoch(cfg, changes), Replays: setup.Durable || setup.Rejoins()}, slog.Default())
	r, err := prime.Open(cfg, socket, options...)
	if err != nil {
		return nil, err
	}
	if err := socket.Listen(cfg.Dir, cfg.Node.App.Socket); err != nil {
		return nil, errors.Join(err, r.CloseNow())
	}
	return r, nil
}

// newTransport is a transport that also connects to replicas with direct links.
func newTransport(cfg prime.Config) (transport.Transport, error) {
	c := cfg.Cluster
	o := mesh.Options{Self: cfg.Node.ID, ClusterID: c.ID, ConfigDigest: c.Digest(), Epoch: c.Epoch, Key: cfg.Key,
		Network: cfg.Node.Network, MaxFrame: func(transport.Class) int { return 1 << 20 }}
	o.Listen, _ = cfg.Listen()
	for _, r := range c.Replicas {
		o.Peers = append(o.Peers, mesh.Peer{ID: r.ID, Address: r.PeerAddress, PublicKey: r.PublicKey})
	}
	return mesh.New(o)
}

// runApplication serves the application socket until ctx ends. The state outlives restarts of the replica.
func runApplication(ctx context.Context) error {
	state, socket := new(hasher), filepath.Join(*dir, appsocket.SocketName)
	for {
		err := remote.Serve(ctx, socket, state.application(),
			remote.Options{After: state.last, Log: slog.Default()})
		if ctx.Err() != nil {
			return nil
		}
		if !errors.Is(err, remote.ErrStopped) {
			return err
		}
	}
}
