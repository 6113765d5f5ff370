package replica

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/vnet"
)

// TestMoves: where a replica listens when a change of its cluster gives it other addresses.
func TestMoves(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name    string
		prepare func(o *Options, cfg *config.Config, next *config.Replica)
		listens func(was, next string) []string // from the change on
	}{
		{"its machine has them", nil, func(was, next string) []string { return []string{next, was} }},
		{"another program has them", func(_ *Options, _ *config.Config, next *config.Replica) {
			listenAt(t, next.PeerAddress)
			listenAt(t, next.ClientAddress)
		}, func(was, _ string) []string { return []string{was} }},
		{"its ports exchange theirs", func(_ *Options, cfg *config.Config, next *config.Replica) {
			next.ClientAddress, next.PeerAddress = cfg.Listen()
		}, func(_, next string) []string { return []string{next} }},
		{"node.toml says where it listens", func(_ *Options, cfg *config.Config, _ *config.Replica) {
			cfg.Node.ListenPeers, cfg.Node.ListenClients = cfg.Listen()
		}, func(was, _ string) []string { return []string{was} }},
		{"the program has given it sockets", func(o *Options, cfg *config.Config, _ *config.Replica) {
			peers, clients := cfg.Listen()
			o.Peers, o.Clients = listenAt(t, peers), listenAt(t, clients)
		}, func(was, _ string) []string { return []string{was} }},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			was := config.Replica{ID: 1, PeerAddress: free(t), ClientAddress: free(t)}
			next := config.Replica{ID: 1, PeerAddress: free(t), ClientAddress: free(t)}
			cfg := config.Config{Node: config.Node{ID: 1}, Cluster: config.Cluster{Replicas: []config.Replica{was}}}
			options := Options{Log: slog.New(slog.DiscardHandler)}
			if test.prepare != nil {
				test.prepare(&options, &cfg, &next)
			}
			o := newOpening(options)
			if err := o.listen(cfg); err != nil {
				t.Fatal(err)
			}
			defer o.close()
			for range 2 { // epochs
				cfg.Cluster.Replicas = []config.Replica{next}
				o.moveListeners(cfg)
				wantListens(t, o.peers, test.listens(was.PeerAddress, next.PeerAddress))
				wantListens(t, o.clients, test.listens(was.ClientAddress, next.ClientAddress))
			}
			cfg.Cluster.Replicas = []config.Replica{was}
			o.moveListeners(cfg)
			wantListens(t, o.peers, []string{was.PeerAddress})
			wantListens(t, o.clients, []string{was.ClientAddress})
		})
	}
}

type countedLookups struct {
	*memnet.Network
	lookups int
}

func (n *countedLookups) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	n.lookups++
	return n.Network.LookupNetIP(ctx, network, host)
}

func TestDeliberateLoopbackListener(t *testing.T) {
	network := memnet.New()
	defer vnet.Use(network)()
	network.SetName("own", "127.0.1.1")
	for _, c := range []struct {
		peers, clients string
		warnings       int
	}{{"own:1", "own:2", 0}, {"own:1", "", 1}, {"", "own:2", 1}} {
		o := newOpening(Options{Log: slog.New(slog.DiscardHandler)})
		err := o.listen(config.Config{Node: config.Node{ID: 1, ListenPeers: c.peers, ListenClients: c.clients},
			Cluster: config.Cluster{Replicas: []config.Replica{
				{ID: 1, PeerAddress: "own:1", ClientAddress: "own:2"}, {ID: 2, PeerAddress: "192.0.2.2:1"}}}})
		if all := o.lacks.All(); err != nil || len(all) != c.warnings {
			t.Errorf("%+v: warnings %v, error %v", c, all, err)
		}
		o.close()
	}
}

func TestOwnHostNameBindsLoopback(t *testing.T) {
	network := &countedLookups{Network: memnet.New()}
	defer vnet.Use(network)()
	network.SetName("own", "127.0.1.1")
	network.SetName("other", "192.0.2.2")
	o := newOpening(Options{Log: slog.New(slog.DiscardHandler)})
	defer o.close()
	for i, epoch := range []struct {
		peers, clients, other string
		warns                 bool
	}{
		{"own:1", "own:2", "other:1", true},
		{"own:1", "own:2", "own:3", false},
		{"own:1", "own:2", "unknown:1", false},
		{"own:1", "own:2", "192.0.2.2:1", true},
		{"192.0.2.1:1", "192.0.2.1:2", "other:1", false},
		{"192.0.2.1:1", "own:4", "other:1", true},
		{"127.0.0.1:1", "127.0.0.1:2", "other:1", false}, // behind a proxy
	} {
		cfg := config.Config{Node: config.Node{ID: 1}, Cluster: config.Cluster{Replicas: []config.Replica{
			{ID: 1, PeerAddress: epoch.peers, ClientAddress: epoch.clients}, {ID: 2, PeerAddress: epoch.other}}}}
		if i > 0 {
			o.moveListeners(cfg)
		} else if err := o.listen(cfg); err != nil {
			t.Fatal(err)
		}
		network.lookups = 0
		if o.moveListeners(cfg); network.lookups != 0 {
			t.Errorf("%+v: %d lookups for unchanged addresses", epoch, network.lookups)
		}
		if all := o.lacks.All(); epoch.warns != (len(all) == 1 && all[0].Name == health.Loopback) {
			t.Errorf("%+v: warnings %v", epoch, all)
		}
	}
}

// wantListens checks that a lease of a socket has the first address, and takes connections at all of them.
func wantListens(t *testing.T, l *sharedListener, addresses []string) {
	t.Helper()
	leased, err := l.lease()
	if err != nil {
		t.Fatal(err)
	}
	defer leased.Close()
	if got := leased.Addr().String(); got != addresses[0] {
		t.Fatalf("it listens at %s, want %s", got, addresses[0])
	}
	for _, at := range addresses {
		c, err := net.Dial("tcp", at)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		taken, err := leased.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer taken.Close()
		if got := taken.LocalAddr().String(); got != at {
			t.Errorf("a connection to %s comes to %s", at, got)
		}
	}
}

// free is an address that nobody has.
func free(t *testing.T) string {
	t.Helper()
	l := transporttest.Listen(t)
	defer l.Close()
	return l.Addr().String()
}

func listenAt(t *testing.T, address string) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}
