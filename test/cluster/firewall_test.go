package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vnet"
	"github.com/primebft/prime/manage"
)

// firewall rejects connections to some addresses. To its peers, a replica's loopback address looks the same.
type firewall struct {
	*memnet.Network
	rejected sync.Map
	sources  sync.Map // by source address: the *net.TCPAddr to which it is translated, or nil if it is rejected
	proxied  sync.Map // by the address of a proxy: where it connects to, from its own host
}

func (f *firewall) Dial(ctx context.Context, from net.Addr, network, to string) (vnet.Stream, error) {
	if why, rejected := f.rejected.Load(to); rejected {
		return nil, &net.OpError{Op: "dial", Net: network, Err: why.(error)}
	}
	if source, ok := from.(*net.TCPAddr); ok && source != nil {
		translated, listed := f.sources.Load(source.IP.String())
		if listed && translated.(*net.TCPAddr) == nil {
			return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.EHOSTUNREACH}
		} else if listed {
			from = translated.(*net.TCPAddr)
		}
	}
	if behind, proxied := f.proxied.Load(to); proxied {
		host, _, _ := net.SplitHostPort(to)
		from, to = &net.TCPAddr{IP: net.ParseIP(host)}, behind.(string)
	}
	return f.Network.Dial(ctx, from, network, to)
}

// walled is four replicas behind a firewall, which open their own sockets.
type walled struct {
	*firewall
	t *testing.T
	*plan
	running config.Cluster
	manager manage.Cluster
}

// runWalled calls prepare, if it is not nil, before the replicas start.
func runWalled(t *testing.T, prepare func(*walled, *plan), test func(*walled)) {
	often(t)
	f := &firewall{Network: vtime.NewNetwork()}
	vtime.TestOn(t, f, func(t *testing.T) {
		p := newPlan(t, 1, 0, quick)
		w := &walled{firewall: f, t: t, plan: p, running: p.Config, manager: manage.Cluster{Dir: p.Dir}}
		if prepare != nil {
			prepare(w, p)
		}
		p.residents(t)
		test(w)
	})
}

func (w *walled) must(err error) {
	if w.t.Helper(); err != nil {
		w.t.Fatal(err)
	}
}

// reject closes the firewall for the addresses in settings.
func (w *walled) reject(settings ...string) {
	for _, s := range settings {
		w.rejected.Store(s[strings.Index(s, "=")+1:], syscall.ECONNREFUSED)
	}
}

// sign returns the file of a change that names no absent replica, and its configuration.
func (w *walled) sign(edits config.Edits) (file string, next config.Cluster) {
	w.t.Helper()
	file = filepath.Join(w.t.TempDir(), "change.json")
	r, err := w.manager.Reconfigure(w.t.Context(), manage.Change{Edits: edits, Out: file}, w.key)
	w.must(err)
	return file, r.Next
}

// refusedUntil checks that a change is refused while the cluster keeps ordering, and succeeds after the remedy.
func (w *walled) refusedUntil(file, reason string, remedy func(), absent ...int) {
	w.t.Helper()
	_, err := w.manager.SubmitWithout(w.t.Context(), file, absent...)
	if text := fmt.Sprint(err); !strings.Contains(text, reason) || !strings.Contains(text, "nothing has changed") {
		w.t.Fatalf("got %v, want a refusal with %q", err, reason)
	}
	submitRounds(w.t, w.all[0], "refused", 1)
	remedy()
	vtime.Elapse(10 * time.Second) // a verdict stands for a while
	_, err = w.manager.SubmitWithout(w.t.Context(), file, absent...)
	w.must(err)
	submitRounds(w.t, w.all[0], "changed", 1)
}

var twoPeersMove = []string{"r3.peers=127.0.0.3:900", "r4.peers=127.0.0.4:900"}

//make:test-long
//make:test-virtual clients
func TestRejectedAddressesAreRefused(t *testing.T) {
	for name, x := range map[string]struct {
		settings []string
		down     []int
		reason   string
	}{
		"two peers": {twoPeersMove, nil, "cannot reach r3 at its new address"},
		"all peers": {append([]string{"r1.peers=127.0.0.1:900", "r2.peers=127.0.0.2:900"}, twoPeersMove...), nil,
			"r1 could not run epoch 2: it would reach fewer than 3 replicas"},
		"one peer, one down": {twoPeersMove[:1], []int{4}, "cannot reach r3 at its new address"},
		"clients":            {[]string{"r2.clients=127.0.0.2:901"}, nil, "cannot reach its new client address"},
	} {
		t.Run(name, func(t *testing.T) {
			runWalled(t, nil, func(w *walled) {
				file, _ := w.sign(config.Edits{Settings: x.settings})
				for _, id := range x.down {
					w.must(w.all[id-1].CloseNow())
				}
				w.reject(x.settings...)
				w.refusedUntil(file, x.reason, w.rejected.Clear, x.down...)
			})
		})
	}
}

// Connections from the new addresses are rejected, or arrive from another address, which the peers would not admit.
//
//make:test-long
//make:test-virtual all_translated
func TestWrongSourcesAreRefused(t *testing.T) {
	former, other := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, &net.TCPAddr{IP: net.IPv4(127, 0, 9, 9)}
	for name, x := range map[string]struct {
		moving     int
		translated *net.TCPAddr
	}{
		"all rejected": {4, nil}, "two rejected": {2, nil}, "all translated": {4, former},
		"two translated to their former address": {2, former}, "two translated to another": {2, other},
	} {
		t.Run(name, func(t *testing.T) {
			runWalled(t, nil, func(w *walled) {
				var edits config.Edits
				for id := 1; id <= x.moving; id++ {
					edits.Settings = append(edits.Settings, fmt.Sprintf("r%d.peers=127.0.1.%[1]d:90%[1]d", id))
					w.sources.Store(fmt.Sprint("127.0.1.", id), x.translated)
				}
				for id := x.moving + 1; id <= 4; id++ { // the others move first, so that 127.0.0.1 is no address afterwards
					_, err := w.manager.Reconfigure(w.t.Context(), manage.Change{Edits: config.Edits{
						Settings: []string{fmt.Sprintf("r%d.peers=127.0.2.%[1]d:90%[1]d", id)}}}, w.key)
					w.must(err)
				}
				file, _ := w.sign(edits)
				w.refusedUntil(file, "it would reach fewer than 3 replicas", w.sources.Clear)
			})
		})
	}
}

// Connections arrive from the new address of r3 or r4 itself, which only its peers would admit.
func TestProxiesAtNewAddressesAreRefused(t *testing.T) {
	for name, socketsStay := range map[string]bool{"new sockets": false, "listen_peers": true} {
		t.Run(name, func(t *testing.T) {
			runWalled(t, func(w *walled, p *plan) {
				for _, r := range w.running.Replicas[2:] {
					at := fmt.Sprintf("127.0.0.%d:900", r.ID)
					if w.proxied.Store(at, at); socketsStay {
						testcluster.Edit(w.t, p.ReplicaDir(r.ID), func(_ *config.Cluster, n *config.Node) {
							n.ListenPeers = r.PeerAddress
						})
						w.proxied.Store(at, r.PeerAddress)
					}
				}
			}, func(w *walled) {
				file, _ := w.sign(config.Edits{Settings: twoPeersMove})
				_, err := w.manager.Submit(w.t.Context(), file)
				if !strings.Contains(fmt.Sprint(err), "r1 could not run epoch 2: it would reach fewer than 3 replicas") {
					w.t.Fatalf("got %v, want a refusal", err)
				}
				submitRounds(w.t, w.all[0], "refused", 1)
			})
		})
	}
}

// The other replicas' connections arrive from r4's machine, which none of them would admit without r4.
func TestRemovalOfATranslatingHostIsRefused(t *testing.T) {
	runWalled(t, nil, func(w *walled) {
		var spread config.Edits
		for id := 1; id <= 4; id++ {
			spread.Settings = append(spread.Settings, fmt.Sprintf("r%d.peers=127.0.2.%[1]d:90%[1]d", id))
		}
		_, err := w.manager.Reconfigure(w.t.Context(), manage.Change{Edits: spread}, w.key)
		w.must(err)
		reachAll(w.t, w.all, 2)
		for id := 1; id <= 3; id++ {
			w.sources.Store(fmt.Sprint("127.0.2.", id), &net.TCPAddr{IP: net.IPv4(127, 0, 2, 4)})
		}
		file, _ := w.sign(config.Edits{Remove: []int{4}, Settings: []string{"f=0", "k=1"}})
		w.refusedUntil(file, "it would reach fewer than 2 replicas", w.sources.Clear)
	})
}

// r4 has left a machine, which may be compromised. The change that took it there has not expired.
func TestEarlierChangeAdmitsNoHost(t *testing.T) {
	runWalled(t, nil, func(w *walled) {
		t, left := w.t, &net.TCPAddr{IP: net.IPv4(127, 0, 3, 4)}
		file, _ := w.sign(config.Edits{Settings: []string{"r4.peers=127.0.3.4:900"}})
		_, err := w.manager.Submit(t.Context(), file)
		w.must(err)
		r, err := w.manager.Reconfigure(t.Context(),
			manage.Change{Edits: config.Edits{Settings: []string{"r4.peers=127.0.3.5:900"}}}, w.key)
		w.must(err)
		reachAll(t, w.all, 3)
		d, err := clusterdir.ReadChange(file)
		w.must(err)
		_, _ = askReplica(t, w.key, r.Next, 1, func(ctx context.Context, c *operator.Conn) (bool, error) {
			return c.Prepare(ctx, d) // only its effect matters
		})
		conn, err := w.firewall.Dial(t.Context(), left, "tcp", r.Next.Replicas[0].PeerAddress)
		w.must(err)
		defer conn.Close()
		w.must(conn.SetReadDeadline(time.Now().Add(time.Second / 2)))
		if _, err := conn.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error("r1 waits for a handshake from that machine")
		}
	})
}

// The new r1 would dial its peers, whose firewalls do not list its machine yet.
func TestNewMemberThatIsShutOut(t *testing.T) {
	runWalled(t, nil, func(w *walled) {
		first, r1 := newcomer(w.t, 1)
		file, next := w.sign(config.Edits{Replace: []config.Replica{r1}})
		first.join(w.t, w.plan, next)
		d, err := clusterdir.ReadChange(file)
		w.must(err)
		for _, answer := range []error{syscall.EHOSTUNREACH, syscall.ECONNREFUSED} {
			for _, r := range next.Replicas[1:] {
				w.rejected.Store(r.PeerAddress, answer)
			}
			if _, err := w.vote(w.t, next, 1, d); !strings.Contains(fmt.Sprint(err), "open its peers' firewalls") ||
				!strings.Contains(fmt.Sprint(err), answer.Error()) {
				w.t.Errorf("%v: got %v", answer, err)
			}
			w.rejected.Clear()
			vtime.Elapse(10 * time.Second) // a verdict stands for a while
		}
		w.must(w.all[2].CloseNow())
		_, err = w.manager.SubmitWithout(w.t.Context(), file, 3)
		w.must(err)
		submitRounds(w.t, w.all[1], "changed", 1)
	})
}

// unrestorable is a ledger whose Restore fails.
type unrestorable struct{ *ledger }

func (unrestorable) Restore(io.Reader) error { return errors.New("unknown format") }

// The firewall opens the client ports only to clients, so a new member on another machine reads at the peer ports.
func TestNewMemberReadsAtThePeerPorts(t *testing.T) {
	runWalled(t, nil, func(w *walled) {
		submitRounds(w.t, w.all[0], "before", 1)
		fourth := &resident{name: "new", dir: filepath.Join(w.t.TempDir(), "new")}
		r4, _, err := config.Keygen(fourth.dir,
			config.Replica{ID: 4, PeerAddress: "127.0.3.4:900", ClientAddress: "127.0.3.4:901"})
		w.must(err)
		file, next := w.sign(config.Edits{Replace: []config.Replica{r4}})
		fourth.join(w.t, w.plan, next)
		fourth.openWith(w.t, closed(w.t, fourth), unrestorable{&ledger{}})
		d, err := clusterdir.ReadChange(file)
		w.must(err)
		for _, r := range w.running.Replicas {
			_, err := w.vote(w.t, w.running, r.ID, d)
			w.must(err)
			w.rejected.Store(r.ClientAddress, syscall.EHOSTUNREACH)
		}
		if _, err := w.vote(w.t, next, 4, d); !strings.Contains(fmt.Sprint(err), "unknown format") {
			w.t.Fatalf("got %v, want the error of Restore", err)
		}
	})
}

// A replica that does not answer at its new address, by accident or on purpose, is like one that is down.
func TestOneUnreachableReplicaBlocksNoMove(t *testing.T) {
	runWalled(t, nil, func(w *walled) {
		file, _ := w.sign(config.Edits{Settings: append([]string{"r4.clients=127.0.0.4:901"}, twoPeersMove...)})
		w.reject(twoPeersMove[1], "=127.0.0.4:901")
		_, err := w.manager.SubmitWithout(w.t.Context(), file, 4)
		w.must(err)
		submitRounds(w.t, w.all[0], "changed", 1)
	})
}

// The running replicas hold the ports under trial.
func TestReplicasExchangeTheirOwnPorts(t *testing.T) {
	runWalled(t, nil, func(w *walled) {
		var edits config.Edits
		for _, r := range w.running.Replicas {
			edits.Settings = append(edits.Settings, fmt.Sprintf("r%d.peers=%s", r.ID, r.ClientAddress),
				fmt.Sprintf("r%d.clients=%s", r.ID, r.PeerAddress))
		}
		_, err := w.manager.Reconfigure(w.t.Context(), manage.Change{Edits: edits}, w.key)
		w.must(err)
		submitRounds(w.t, w.all[0], "changed", 1)
	})
}

// A refused change leaves no port open, so the corrected one can give it to another replica.
func TestTrialFreesItsPorts(t *testing.T) {
	runWalled(t, nil, func(w *walled) {
		w.reject(twoPeersMove...)
		d := w.document(w.t, w.running, config.Edits{Settings: twoPeersMove})
		if _, err := w.vote(w.t, w.running, 1, d); err == nil {
			w.t.Fatal("r1 has voted")
		}
		w.rejected.Clear()
		vtime.Elapse(time.Second)
		w.change(w.t, w.running, config.Edits{Settings: []string{"r3.peers=127.0.0.4:900", "r4.peers=127.0.0.3:900"}})
		reachAll(w.t, w.all, 2)
	})
}

// The firewall changes after the votes, so the next epoch has no quorum. The operator writes the previous addresses
// into every replica's cluster.toml, restarts them, and names those addresses in another change.
func TestPreviousAddressesAreWrittenBack(t *testing.T) {
	runWalled(t, nil, func(w *walled) {
		t, moves := w.t, append([]string{"r1.peers=127.0.0.1:900", "r2.peers=127.0.0.2:900"}, twoPeersMove...)
		submitRounds(t, w.all[0], "before", 1)
		d := w.document(t, w.running, config.Edits{Settings: moves})
		votes := w.votes(t, w.running, d)
		w.reject(moves...)
		w.commit(t, w.running, d, votes)
		vtime.Elapse(10 * time.Second)
		for _, r := range w.all {
			if s := r.Status(); s.Epoch != 2 || s.Connected != 1 {
				t.Fatalf("%s is in epoch %d, and connected to %d replicas", r.name, s.Epoch, s.Connected)
			}
			w.must(r.CloseNow())
			testcluster.Edit(t, r.dir, func(c *config.Cluster, _ *config.Node) {
				for i := range c.Replicas {
					c.Replicas[i].PeerAddress = w.running.Replicas[i].PeerAddress
				}
			})
		}
		w.residents(t)
		submitRounds(t, w.all[0], "after", 1)
		var back config.Edits
		for _, r := range w.running.Replicas {
			back.Settings = append(back.Settings, fmt.Sprintf("r%d.peers=%s", r.ID, r.PeerAddress))
		}
		_, err := w.manager.Reconfigure(t.Context(), manage.Change{Edits: back}, w.key)
		w.must(err)
		submitRounds(t, w.all[0], "next epoch", 1)
	})
}
