package overload_test

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/machine"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vnet"
	"github.com/primebft/prime/manage"
)

// askers says who floods the correct replicas with requests outside the protocol.
type askers struct {
	faulty    bool // each faulty replica, at the peer ports, which no firewall can close
	outsiders int  // addresses without a listed key, at the client ports
	// handshakes: instead of sending requests, they close each connection after its handshake, and open another.
	handshakes bool
}

// answerAttacks aim at the traffic that does not use the links between replicas.
var answerAttacks = []attackPlan{
	{name: "faulty-replica", askers: askers{faulty: true}},
	{name: "stranger", askers: askers{outsiders: 1}},
	{name: "handshakes", askers: askers{faulty: true, outsiders: 8, handshakes: true}},
	{name: "answers-and-withhold", askers: askers{faulty: true, outsiders: 8}, withholds: true, strategy: withholding},
}

// TestUnpacedAnswers checks that the answers to requests within the limits of the operator protocol do not take the
// uplinks. With -matrix, it adds handshakes, withholding, and the networks of three seeds, one of each size.
func TestUnpacedAnswers(t *testing.T) {
	for _, a := range answerAttacks {
		check := func(name string, plan scenario) {
			t.Run(name, func(t *testing.T) {
				if v := checkScenario(t, plan); v.correctReplaced > 0 {
					t.Error("want no correct leader replaced")
				}
			})
		}
		plan := paperNetwork(4, a.name)
		plan.load, plan.duration = 0.9, 10*time.Second
		if *everyCell || !a.withholds && !a.askers.handshakes {
			check(a.name, plan)
		}
		for seed := uint64(3); seed <= 18 && *everyCell && a.withholds; seed += 6 {
			plan := scenarioOf(seed)
			plan.attack, plan.event = a.name, noEvent
			check(fmt.Sprint(a.name, "-", seed), plan)
		}
	}
}

// TestOperatorDuringFlood checks that the commands succeed within their default timeouts, while eight other addresses
// flood the replicas.
//
//make:test-long
func TestOperatorDuringFlood(t *testing.T) {
	for name, who := range map[string]askers{"requests": {outsiders: 8}, "handshakes": {outsiders: 8, handshakes: true}} {
		t.Run(name, func(t *testing.T) {
			if who.handshakes && !*everyCell {
				t.Skip("long test: make wide-area runs it")
			}
			runSites(t, faultFree(t, "clients=4 replies=true"), func(c *sites) {
				defer c.beginAsking(who)()
				c.running.Go(func() { c.offer(400, 10*time.Second) })
				vtime.Elapse(5 * time.Second)
				c.checkAsking(5 * time.Second)
				began := time.Now()
				for _, m := range survey.Some(c.ctx, c.files.Config.Replicas, c.n) {
					c.must(m.Err)
				}
				c.t.Logf("the status took %v", time.Since(began))
				c.change(manage.Change{Edits: config.Edits{AddClients: [][32]byte{publicKey(client.NewKey())}}})
				c.t.Logf("the change ended after %v", time.Since(began))
			})
		})
	}
}

// TestLargeConfigurationArrives checks that the limit on answers leaves time for a cluster.toml of almost 4 MiB on the
// slowest uplink, that a replica that has missed the change follows it during a flood, and that an admitted key is not
// limited.
func TestLargeConfigurationArrives(t *testing.T) {
	if !*everyCell {
		t.Skip("long test: make wide-area runs it")
	}
	const callersWait, replicasWait = 20 * time.Second, 5 * time.Second // of 1.7.0, for one document
	runSites(t, faultFree(t, "clients=4"), func(c *sites) {
		change := manage.Change{Absent: []int{4}}
		for i := range 57_000 {
			change.AddClients = append(change.AddClients, publicKey(ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32d", i))))
		}
		c.must(c.replicas[3].Close())
		c.change(change)
		vtime.Elapse(10 * time.Second)
		fetch := func(key crypto.Signer) time.Duration {
			r, began := c.files.Config.Replicas[1], time.Now()
			conn, err := operator.Dial(c.ctx, r.ClientAddress, r.PublicKey, key)
			c.must(err)
			defer conn.Close()
			next, err := conn.Next(c.ctx, 1)
			if c.must(err); len(next) != 1 || next[0].Size() < 3900<<10 {
				c.t.Fatal("want a document of almost 4 MiB")
			}
			return time.Since(began)
		}
		peer := fetch(c.files.Load(4).Key)
		c.running.Go(func() { c.offer(3*278, callersWait) }) // the published load
		unlisted, admitted := fetch(client.NewKey()), fetch(c.keys[0])
		c.t.Logf("%v for a replica; under load, %v for an unlisted key, and %v for a client's", peer, unlisted, admitted)
		if peer > replicasWait || unlisted > callersWait || admitted > unlisted/4 {
			c.t.Errorf("want at most %v, %v, and a quarter of the unlisted key's time", replicasWait, callersWait)
		}

		var second sync.WaitGroup // from the same address: it must not preempt a transfer that only waits for the pacer
		second.Go(func() { fetch(client.NewKey()) })
		fetch(client.NewKey())
		second.Wait()

		c.correct = c.correct[:3]
		for _, id := range c.correct { // each of these takes half of the turns of the listed parties
			ctx, stop := context.WithCancel(c.ctx)
			defer stop()
			c.running.Go(func() { c.ask(ctx, machine.Host(id%3+1), id, ":7100", false) })
		}
		c.replicas[3] = testcluster.Open(c.t, c.files.Load(4), c.openSite)
		for end := time.Now().Add(time.Minute); c.replicas[3].Status().Epoch != 2; vtime.Elapse(time.Second) {
			if time.Now().After(end) {
				c.t.Fatal("r4 has not followed the change")
			}
		}
	})
}

// TestKnownClientConnectsDuringFlood checks that hundreds of addresses do not delay the handshake of an address from
// which a client has connected before, even in an earlier epoch.
//
//make:test-long
func TestKnownClientConnectsDuringFlood(t *testing.T) {
	runSites(t, faultFree(t, "clients=1"), func(c *sites) {
		c.change(manage.Change{Edits: config.Edits{AddClients: [][32]byte{publicKey(client.NewKey())}}})
		ctx, stop := context.WithCancel(c.ctx)
		defer stop()
		for i := range 250 {
			c.running.Go(func() {
				for ; ctx.Err() == nil; vtime.Elapse(20 * time.Millisecond) {
					c.ask(ctx, outsider(1+i), 2, ":7101", true)
				}
			})
		}
		vtime.Elapse(3 * time.Second)
		r, began := c.files.Config.Replicas[1], time.Now()
		conn, err := operator.Dial(c.ctx, r.ClientAddress, r.PublicKey, c.keys[0])
		c.must(err)
		if conn.Close(); time.Since(began) > 3*c.plan.roundTrip {
			c.t.Errorf("the handshake took %v, want at most three round trips", time.Since(began))
		}
	})
}

// TestHandshakesFromKnownAddress checks an unlisted party that shares its address with a listed client, as behind a
// NAT. Its bursts of handshakes must neither overrun a router nor have a correct leader replaced.
func TestHandshakesFromKnownAddress(t *testing.T) {
	if !*everyCell {
		t.Skip("long test: make wide-area runs it")
	}
	runSites(t, faultFree(t, "clients=4"), func(c *sites) {
		for id := 1; id <= c.n; id++ {
			c.askAs(c.ctx, c.keys[40], outsider(1), id, ":7101", true)
		}
		vtime.Elapse(3 * time.Second)
		view := c.view()
		c.running.Go(func() { c.offer(750, 24*time.Second) })
		vtime.Elapse(time.Second)
		for range 3 {
			var burst sync.WaitGroup
			for i := range 128 * c.n {
				burst.Go(func() { c.ask(c.ctx, outsider(1), 1+i%c.n, ":7101", true) })
			}
			vtime.Elapse(11 * time.Second)
			burst.Wait()
		}
		if dropped := c.host(1).Traffic().Dropped; dropped > 0 {
			c.t.Errorf("the router of r1 dropped %d bytes, want none", dropped)
		}
		if replaced := c.view() - view; replaced > 0 {
			c.t.Errorf("%d correct leaders were replaced, want none", replaced)
		}
	})
}

// change reconfigures the cluster as prime change does.
func (c *sites) change(change manage.Change) {
	_, err := manage.Cluster{Dir: c.files.Dir}.Reconfigure(c.ctx, change, c.keys[0])
	c.must(err)
}

// beginAsking opens 32 connections to each correct replica from the outsiders together, and from each faulty replica.
func (c *sites) beginAsking(who askers) (stop func()) {
	const connections = 32
	ctx, stop := context.WithCancel(c.ctx)
	for _, id := range c.correct {
		for i := range connections {
			start := func(from, port string) {
				c.running.Go(func() {
					vtime.Elapse(time.Duration(i) * 50 * time.Millisecond)
					for ; ctx.Err() == nil; vtime.Elapse(20 * time.Millisecond) {
						c.ask(ctx, from, id, port, who.handshakes)
					}
				})
			}
			if who.outsiders > 0 {
				start(outsider(1+i%who.outsiders), ":7101")
			}
			for from := range c.faulty.All() {
				if who.faulty {
					start(machine.Host(int(from)), ":7100")
				}
			}
		}
	}
	return stop
}

// outsider returns an address whose traffic crosses the replicas' uplinks.
func outsider(i int) string { return fmt.Sprint("127.0.3.", i) }

// countedConn adds the bytes that it reads to a counter.
type countedConn struct {
	net.Conn
	received *atomic.Int64
}

func (c countedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received.Add(int64(n))
	return n, err
}

// ask requests the configuration 50 times per second on one connection, until ctx ends or the replica closes it.
func (c *sites) ask(ctx context.Context, from string, id int, port string, onlyHandshake bool) {
	c.askAs(ctx, client.NewKey(), from, id, port, onlyHandshake)
}

func (c *sites) askAs(ctx context.Context, key ed25519.PrivateKey, from string, id int, port string,
	onlyHandshake bool) {
	raw, err := vnet.Dial(ctx, &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}, "tcp", machine.Host(id)+port)
	if err != nil {
		return
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	certificate, err := clientwire.Certificate(key)
	if err != nil {
		c.t.Error(err)
		return
	}
	settings := clientwire.ClientTLS(certificate, nil)
	settings.NextProtos, settings.VerifyConnection = []string{clientwire.OperatorALPN}, nil
	conn := tls.Client(countedConn{raw, &c.answered}, settings)
	if conn.Handshake() != nil || onlyHandshake {
		return
	}
	c.running.Go(func() { _, _ = io.Copy(io.Discard, conn) }) // until the connection ends
	request := fmt.Sprintf(`{"version":1,"ask":"configuration","after":%d}`, c.replicas[id-1].Status().Epoch-1)
	frame := append(binary.LittleEndian.AppendUint32(nil, uint32(len(request))), request...)
	for ; err == nil; vtime.Elapse(20 * time.Millisecond) {
		_, err = conn.Write(frame)
	}
}

// checkAsking fails unless the answers have taken a noticeable part of the uplinks, and at most their limit.
func (c *sites) checkAsking(during time.Duration) {
	share, most := float64(c.answered.Load())/during.Seconds()/float64(len(c.correct))/float64(c.plan.uplink()), 0.35
	if c.attack.askers.faulty { // replicas may use what the links leave
		most = 0.95
	}
	if c.t.Logf("answers took %.0f%% of the uplinks", 100*share); share < 0.02 || share > most {
		c.t.Errorf("want 2%% to %.0f%%", 100*most)
	}
}
