package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/transport/memory"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/transport/mesh"
)

// planEmbedded creates a cluster of four whose replicas are opened with WithTransport. Nothing listens at its addresses
// but the client ports, if it has them.
func planEmbedded(t *testing.T, ports bool, change func(*config.Cluster, *config.Node)) *plan {
	t.Helper()
	network := memory.NewNetwork(4)
	p := newPlan(t, 1, 0, func(c *config.Cluster, n *config.Node) {
		change(c, n)
		c.NoReplicaUpdates = ports // without client ports, only replicas can submit
	})
	for i, r := range p.all {
		r.links = func() []prime.Option {
			options := []prime.Option{prime.WithTransport(network.Endpoint(i + 1))}
			if !ports {
				options = append(options, prime.WithoutClients())
			}
			return options
		}
	}
	return p
}

// newEmbedded creates such a cluster, and starts it.
func newEmbedded(t *testing.T, ports bool, change func(*config.Cluster, *config.Node)) *plan {
	t.Helper()
	p := planEmbedded(t, ports, change)
	p.residents(t)
	return p
}

// refusal returns the error with which Open refuses a configuration, which must match want.
func (p *plan) refusal(t *testing.T, cfg prime.Config, want error) error {
	t.Helper()
	err := refusal(cfg, &ledger{}, p.all[cfg.Node.ID-1].links()...)
	if !errors.Is(err, want) {
		t.Fatalf("Open returned %v, want %v", err, want)
	}
	return err
}

// copy returns a copy of the directory of a stopped replica.
func (r *resident) copy(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(dir, os.DirFS(r.dir)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// copyInPlace replaces the directory of a stopped replica by a copy.
func (r *resident) copyInPlace(t *testing.T) {
	t.Helper()
	r.restore(t, r.copy(t))
}

func touch(t *testing.T, dir, name string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), nil, 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestMostDisksAreLostWithOwnTransport: three replicas that have only their keys left do not begin the cluster again.
func TestMostDisksAreLostWithOwnTransport(t *testing.T) {
	vtime.Test(t, testMostDisksAreLostWithOwnTransport)
}

func testMostDisksAreLostWithOwnTransport(t *testing.T) {
	e := newEmbedded(t, false, quick)
	submitRounds(t, e.all[0], "before", 1)
	wantExecuted(t, 1, e.all...)
	lose(t, e.all...)
	for i, r := range e.all[:3] {
		r.identityOnly(t)
		for range 2 { // a refused start leaves nothing that the next would accept
			wantRefusal(t, e.refusal(t, e.Load(i+1), prime.ErrStateLoss), "WithoutClients")
		}
	}
}

// TestDiskIsLostWithOwnTransport: a replica that has lost its disk learns so at its peers' client ports. It signs
// nothing, and stops because it cannot get a new key.
func TestDiskIsLostWithOwnTransport(t *testing.T) { vtime.Test(t, testDiskIsLostWithOwnTransport) }

func testDiskIsLostWithOwnTransport(t *testing.T) {
	e := newEmbedded(t, true, quick)
	submitRounds(t, e.all[1], "before", 3)
	wantExecuted(t, 3, e.all...)
	lose(t, e.all[1])
	e.all[1].identityOnly(t)
	e.all[1].open(t)
	wantEnded(t, e.all[1].Replica, prime.ErrStateLoss)
	wantRefusal(t, e.all[1].Err(), "WithTransport")
	if signed := e.all[1].Status().Counters.Signed; signed != 0 {
		t.Errorf("the replica has signed %d messages", signed)
	}
	submitRounds(t, e.all[0], "after", 1)
	if faulty := e.all[0].Status().Blacklist; len(faulty) > 0 {
		t.Errorf("r1 has proof against %v", faulty)
	}
}

// TestConfigurationInCodeWithOwnTransport: an empty directory counts as new if the program keeps the configuration. The
// cluster starts so, and a replica that comes back so is stopped by what its peers have heard.
func TestConfigurationInCodeWithOwnTransport(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, testConfigurationInCodeWithOwnTransport)
}

func testConfigurationInCodeWithOwnTransport(t *testing.T) {
	e := planEmbedded(t, true, quick)
	inCode := func(id int) prime.Config {
		cfg := e.Load(id)
		cfg.Dir = t.TempDir()
		return cfg
	}
	for i := range 4 {
		e.all[i].ledger = &ledger{}
		cfg := inCode(i + 1)
		touch(t, cfg.Dir, config.NewFile)
		e.all[i].openWith(t, cfg, e.all[i].ledger, e.all[i].links()...)
	}
	testcluster.WaitRunning(t, e.all...)
	submitRounds(t, e.all[1], "before", 3)
	wantExecuted(t, 3, e.all...)
	lose(t, e.all[1])
	cfg := inCode(2)
	for range 2 { // the first start must not make the directory look used
		e.all[1].openWith(t, cfg, &ledger{}, append(e.all[1].links(), patientSurvey())...)
		wantEnded(t, e.all[1].Replica, prime.ErrStateLoss)
		wantRefusal(t, e.all[1].Err(), "config.MarkNew")
	}
}

// TestMoveWithOwnTransport: a copy that lags behind its peers cannot be told from one that has lost state. The replica
// stops, and still starts once the operator says that the directory was moved.
func TestMoveWithOwnTransport(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, testMoveWithOwnTransport)
}

func testMoveWithOwnTransport(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux shows that a directory is a copy")
	}
	e := newEmbedded(t, true, quick)
	r := e.all[1]
	submitRounds(t, r, "before", 1)
	lose(t, r)
	submitRounds(t, e.all[0], "meanwhile", 1)
	wantExecuted(t, 2, e.all[0], e.all[2], e.all[3])
	r.copyInPlace(t)
	e.all[1].open(t)
	wantEnded(t, r.Replica, prime.ErrStateLoss)
	wantRefusal(t, r.Err(), filepath.Join(r.dir, "moved"))
	touch(t, r.dir, "moved")
	e.all[1].open(t)
	submitRounds(t, r, "after", 1)
	wantExecuted(t, 3, e.all...)
}

// TestFirstStartWithoutMarker: a directory that was assembled by hand starts once it is marked as new.
func TestFirstStartWithoutMarker(t *testing.T) { vtime.Test(t, testFirstStartWithoutMarker) }

func testFirstStartWithoutMarker(t *testing.T) {
	e := planEmbedded(t, false, quick)
	for i, r := range e.all {
		r.identityOnly(t)
		touch(t, r.dir, "moved") // says nothing about a directory that is no copy
		wantRefusal(t, e.refusal(t, e.Load(i+1), prime.ErrStateLoss), filepath.Join(r.dir, config.NewFile))
		touch(t, r.dir, config.NewFile)
		e.all[i].open(t)
	}
	submitRounds(t, e.all[0], "first", 1)
}

// TestRestartWithOwnTransport: a replica without any port restarts in its directory. In a copy it starts only if the
// operator says that the directory was moved, and that statement counts once.
func TestRestartWithOwnTransport(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, testRestartWithOwnTransport)
}

func testRestartWithOwnTransport(t *testing.T) {
	e := newEmbedded(t, false, quick)
	r := e.all[1]
	submitRounds(t, r, "first", 1)
	lose(t, r)
	e.all[1].open(t)
	submitRounds(t, r, "restarted", 1)
	if runtime.GOOS != "linux" {
		return // only Linux shows that a directory is a copy
	}
	for round := range 2 {
		lose(t, r)
		r.copyInPlace(t)
		wantRefusal(t, e.refusal(t, e.Load(2), prime.ErrStateLoss), "is a copy", filepath.Join(r.dir, "moved"))
		touch(t, r.dir, "moved")
		e.all[1].open(t)
		submitRounds(t, r, fmt.Sprint("moved-", round), 1)
	}
	wantExecuted(t, 4, e.all...)
}

// TestKeyRotationWithOwnTransport: a replica that needs a new key refuses to start instead of waiting for ever.
func TestKeyRotationWithOwnTransport(t *testing.T) {
	vtime.Test(t, testKeyRotationWithOwnTransport)
}

func testKeyRotationWithOwnTransport(t *testing.T) {
	e := newEmbedded(t, true, quick)
	lose(t, e.all[1])
	if err := prime.Forget(e.Load(2), "its key was read"); err != nil {
		t.Fatal(err)
	}
	wantRefusal(t, e.refusal(t, e.Load(2), prime.ErrStateLoss), "its key was read", "WithTransport")
}

// TestBarrierWithOwnTransport: a barrier passes if the replicas have client ports, and otherwise says why it cannot.
func TestBarrierWithOwnTransport(t *testing.T) { vtime.Test(t, testBarrierWithOwnTransport) }

func testBarrierWithOwnTransport(t *testing.T) {
	skipIfShort(t)
	with := newEmbedded(t, true, quick)
	submitRounds(t, with.all[0], "first", 1)
	if err := with.all[1].Barrier(within(t)); err != nil {
		t.Fatal(err)
	}
	without := newEmbedded(t, false, quick)
	for range 2 {
		err := without.all[1].Barrier(within(t))
		if wantRefusal(t, err, "WithoutClients"); !errors.Is(err, prime.ErrNoBarrier) {
			t.Fatalf("got %v, want ErrNoBarrier", err)
		}
	}
}

// TestChangeWithOwnTransport: a durable replica refuses its vote because of its transport, not its storage.
func TestChangeWithOwnTransport(t *testing.T) { vtime.Test(t, testChangeWithOwnTransport) }

func testChangeWithOwnTransport(t *testing.T) {
	e := newEmbedded(t, true, quick)
	running := e.current()
	_, err := e.vote(t, running, 1, e.draft(t, running, "limits.sessions=20000"))
	if wantRefusal(t, err, "WithTransport"); strings.Contains(err.Error(), "storage.mode") {
		t.Errorf("the replica is durable, and says: %v", err)
	}
}

// withOwnLinks is the option for a replica whose program makes the TLS links itself.
func withOwnLinks(t *testing.T, cfg prime.Config) prime.Option {
	t.Helper()
	c := cfg.Cluster
	listen, _ := cfg.Listen()
	o := mesh.Options{Self: cfg.Node.ID, ClusterID: c.ID, ConfigDigest: c.Digest(), Epoch: c.Epoch, Key: cfg.Key,
		Network: cfg.Node.Network, MaxFrame: node.MaxFrame(c), Listen: listen}
	for _, r := range c.Replicas {
		o.Peers = append(o.Peers, mesh.Peer{ID: r.ID, Address: r.PeerAddress, PublicKey: r.PublicKey})
	}
	links, err := mesh.New(o)
	if err != nil {
		t.Fatal(err)
	}
	return prime.WithTransport(links)
}

// TestEpochEndsWithOwnTransport: the other replicas reconfigure the cluster. The replica with a transport of its own
// stops, and continues in the next epoch when it is opened with another.
func TestEpochEndsWithOwnTransport(t *testing.T) { vtime.Test(t, testEpochEndsWithOwnTransport) }

func testEpochEndsWithOwnTransport(t *testing.T) {
	skipIfShort(t)
	p, all := startPlan(t, 1, 0, quick)
	r := all[3]
	submitRounds(t, r, "before", 1)
	lose(t, r)
	first := p.Load(4)
	r.options = []prime.Option{withOwnLinks(t, first)}
	r.open(t)
	r.warns(t, "no-votes", "WithTransport")
	submitRounds(t, r, "own", 1)
	p.change(t, p.current(), config.Edits{}, 4)
	for stored := false; !stored; { // on a slow machine it may stop before it has stored the change
		wantEnded(t, r.Replica, prime.ErrEpochEnded)
		cfg := p.Load(4)
		stored, r.options = cfg.Cluster.Epoch == 2, []prime.Option{withOwnLinks(t, cfg)}
		r.open(t)
	}
	reachAll(t, all, 2)
	submitRounds(t, r, "after", 1)
	wantExecuted(t, 3, all...)
	lose(t, r)
	if _, err := prime.Open(first, &ledger{}, withOwnLinks(t, first)); !errors.Is(err, prime.ErrEpochEnded) {
		t.Errorf("with the configuration and transport of epoch 1, Open returned %v, want ErrEpochEnded", err)
	}
}

// decisionWithoutChange is a valid decision for a change that no replica has been shown.
func (p *plan) decisionWithoutChange(t *testing.T) []byte {
	t.Helper()
	running := p.current()
	d := p.draft(t, running)
	var votes []reconfig.Vote
	for id := 1; id <= p.Group.N(); id++ {
		votes = append(votes, reconfig.NewVote(p.Load(id).Key, running, id, d))
	}
	decision, err := reconfig.NewDecision(running, d, votes)
	if err != nil {
		t.Fatal(err)
	}
	return decision.Payload()
}

// TestEpochCannotEnd: no replica can learn the change that was decided. One with a transport of its own stops, and any
// other shows the cause in its status.
func TestEpochCannotEnd(t *testing.T) { vtime.Test(t, testEpochCannotEnd) }

func testEpochCannotEnd(t *testing.T) {
	skipIfShort(t)
	const cause = "has supplied the change"
	e, p := newEmbedded(t, false, quick), newPlan(t, 1, 0, replicasSubmit)
	linked := p.residents(t)[0]
	e.all[0].SubmitAsync(within(t), e.decisionWithoutChange(t), func(prime.Result, error) {})
	linked.SubmitAsync(within(t), p.decisionWithoutChange(t), func(prime.Result, error) {})
	wantEnded(t, e.all[0].Replica, prime.ErrEpochEnded)
	wantRefusal(t, e.all[0].Err(), cause)
	linked.warns(t, "epoch-end", cause)
}

// warns waits until the replica's status has a warning that contains text.
func (r *resident) warns(t *testing.T, name, text string) {
	t.Helper()
	wait.For(t, func() error {
		s := r.Status()
		for _, w := range s.Troubles {
			if w.Name == name && strings.Contains(w.Text, text) {
				return nil
			}
		}
		return fmt.Errorf("%s is %s, with warnings %v", r.name, s.State, s.Troubles)
	})
}

// TestResetWithOwnTransport: ephemeral replicas reset their cluster through their client ports. Without those, a second
// start is refused for that reason.
func TestResetWithOwnTransport(t *testing.T) { vtime.Test(t, testResetWithOwnTransport) }

func testResetWithOwnTransport(t *testing.T) {
	skipIfShort(t)
	automatic := func(c *config.Cluster, n *config.Node) {
		c.Reset, n.Storage.Mode = config.ResetAutomatic, config.StorageEphemeral
	}
	e := newEmbedded(t, false, automatic)
	lose(t, e.all...)
	wantRefusal(t, e.refusal(t, e.Load(1), prime.ErrFolderUsed), "WithoutClients")

	e = newEmbedded(t, true, automatic)
	submitRounds(t, e.all[0], "before", 1)
	wantExecuted(t, 1, e.all...)
	lose(t, e.all...)
	e.residents(t)
	reopenAfterReset(t, e.all, 2)
	submitRounds(t, e.all[0], "after", 1)
	wantExecuted(t, 1, e.all...)
}

// TestDiskIsLostWithoutPorts: a replica on an overlay network with neither direct links nor a client port cannot ask
// its peers. With only its keys left, it refuses to start.
func TestDiskIsLostWithoutPorts(t *testing.T) { vtime.Test(t, testDiskIsLostWithoutPorts) }

func testDiskIsLostWithoutPorts(t *testing.T) {
	p := newPlan(t, 1, 0, nil)
	cfg := p.Load(1)
	p.all[0].identityOnly(t)
	cfg.Node.Network.Overlay, cfg.Node.Network.Direct = "topology.toml", false
	_, err := prime.Open(cfg, &ledger{}, prime.WithoutClients())
	if wantRefusal(t, err, "without direct links", "WithoutClients"); !errors.Is(err, prime.ErrStateLoss) {
		t.Errorf("got %v, want ErrStateLoss", err)
	}
}

// TestDiskIsLostWithoutWitnesses: under rules 1, and in a cluster of one, no peer counts what a replica has signed. A
// replica that has only its keys left refuses to start.
func TestDiskIsLostWithoutWitnesses(t *testing.T) {
	for name, c := range map[string]struct {
		f, rules int
		cause    string
	}{"rules 1": {1, config.ReleaseRules, "under rules 1"}, "one replica": {0, config.NewestRules, "no peer"}} {
		vtime.Run(t, name, func(t *testing.T) {
			p := newPlan(t, c.f, 0, func(cluster *config.Cluster, _ *config.Node) { cluster.Rules = c.rules })
			all := p.residents(t)
			submitRounds(t, all[0], "before", 1)
			wantExecuted(t, 1, all...)
			lose(t, all[0])
			all[0].identityOnly(t)
			err := refusal(p.Load(1), &ledger{}, patientSurvey())
			if wantRefusal(t, err, c.cause, config.NewFile); !errors.Is(err, prime.ErrStateLoss) {
				t.Errorf("got %v, want ErrStateLoss", err)
			}
		})
	}
}
