package succession

import (
	"crypto/ed25519"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	verifier "github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

// An operator reviews a change as a difference from its base, but signs the whole next configuration. A signature that
// was made on a base that never ran must be useless in the real cluster, as it is before rules 8.

// One replica is Byzantine. No other key is stolen, and the network is sound. The operator copies cluster.toml from
// that replica.
func TestFalseBaseFromOneReplicaIsNotRebased(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		falseBaseRotate(c, 1)
		falseBaseRotate(c, 2)
		manager, key := c.Operator()
		b := newFalseBase(c, c.Config(), key)
		b.cluster.Epoch--
		b.operators.Keys = b.operators.Keys[:1] // the command itself refuses an unknown operator
		for i := range b.cluster.Replicas {     // ports of the Byzantine machine
			other, err := testcluster.Addresses(i + 1)
			c.must(err)
			b.cluster.Replicas[i].ClientAddress = other.ClientAddress
		}
		c.must(vfs.WriteFile(filepath.Join(manager.Dir, config.ClusterFile), b.cluster.Encode(), 0o644))
		if !b.haveSigned(c, manager, key, nil) {
			t.Fatal("the operator has not signed, so the replicas' check is not tested")
		}
		b.wantRefused(c)
	})
}

// r1 and r2 were compromised one after the other, and each was rejuvenated before the next. Only their retired session
// keys are stolen. The operator's directory is two rotations old, and the operator's connections are redirected.
//
//make:test-long
func TestFalseBaseFromRetiredKeysIsNotRebased(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		falseBaseRotate(c, 1)
		falseBaseRotate(c, 2)
		manager, key := c.Operator()
		anchor := c.Config()
		retired := []ed25519.PrivateKey{falseBaseRotate(c, 1), falseBaseRotate(c, 2)}

		b := newFalseBase(c, anchor, key)
		b.cluster.Epoch++
		roster, rosters := verifier.RosterOf(&b.cluster), new(verifier.Ledger)
		roster.Kind = verifier.Rotation
		rosters.Enter(verifier.RosterOf(&anchor), roster, retired...)
		for _, id := range c.IDs() { // stands for the redirection
			c.Kill(id)
		}
		signed := b.haveSigned(c, manager, key, rosters)
		for _, id := range c.IDs() {
			c.Restart(id)
		}
		if c.WaitConverged(); signed {
			b.wantRefused(c)
		}
	})
}

// falseBaseRotate rejuvenates a replica, and returns its retired session key.
func falseBaseRotate(c cluster, id int) ed25519.PrivateKey {
	epoch := c.Config().Epoch
	c.Kill(id)
	cfg := c.load(id)
	c.must(prime.Forget(cfg, "rejuvenation"))
	c.Restart(id)
	c.Wait("a new key", func() bool { return c.Replica(id).Status().Epoch > epoch })
	c.WaitConverged()
	vtime.Elapse(2 * time.Second)
	return cfg.Key
}

// falseBase is a configuration that never ran. It has the real rotated_from and identities, other session keys, one
// more client and one more operator.
type falseBase struct {
	cluster   config.Cluster
	sessions  []ed25519.PrivateKey
	operators reconfig.Operators
	client    [32]byte
}

func newFalseBase(c cluster, real config.Cluster, operatorKey ed25519.PrivateKey) *falseBase {
	public := func(key ed25519.PrivateKey) ed25519.PublicKey { return key.Public().(ed25519.PublicKey) }
	b := &falseBase{cluster: real, client: client.PublicKey(client.NewKey()),
		operators: reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{public(operatorKey), public(client.NewKey())}}}
	b.cluster.Replicas, b.cluster.Clients = slices.Clone(real.Replicas), append(slices.Clone(real.Clients), b.client)
	for i := range b.cluster.Replicas {
		r, key := &b.cluster.Replicas[i], client.NewKey()
		r.Identity, r.PublicKey, b.sessions = r.Permanent(), public(key), append(b.sessions, key)
	}
	var err error
	b.cluster, err = config.ParseCluster("false", b.cluster.Encode())
	c.must(err)
	return b
}

// haveSigned answers for the false base while the operator runs prime change --out limits.sessions=20000.
func (b *falseBase) haveSigned(c cluster, manager manage.Cluster, key ed25519.PrivateKey,
	rosters *verifier.Ledger) bool {
	var machines []standIn
	for i, r := range b.cluster.Replicas {
		machines = append(machines, standIn{listed: r, key: b.sessions[i], cluster: b.cluster, rosters: rosters,
			state: operator.State{Replica: r.ID, Epoch: b.cluster.Epoch, Config: b.cluster.Digest(), Newest: 1,
				Rules: config.NewestRules, Operators: &b.operators}})
	}
	defer (&deployment{t: c.t}).serve(machines)()
	manager.Confirm = func(_ string, p manage.Plan) error {
		c.t.Logf("the operator confirms:\n%s", p.Text)
		return nil
	}
	change := manage.Change{Edits: config.Edits{Settings: []string{"limits.sessions=20000"}}, Out: changeFile}
	_, err := manager.Reconfigure(c.t.Context(), change, key)
	if err != nil {
		c.t.Log("the command has refused:", err)
	}
	return err == nil
}

// wantRefused submits the file to the real cluster. That needs no key, and prime change submit gives the file to the
// machines of the false base.
func (b *falseBase) wantRefused(c cluster) {
	other := manage.Cluster{Dir: root + "/other", Timeout: time.Minute}
	c.must(vfs.MkdirAll(other.Dir, 0o700))
	c.must(vfs.WriteFile(filepath.Join(other.Dir, config.ClusterFile), c.Config().Encode(), 0o644))
	_, err := other.Submit(c.t.Context(), changeFile)
	if err == nil || !strings.Contains(err.Error(), "signed on a configuration that epoch") {
		c.t.Errorf("the submission returns %v, want a refusal of the base", err)
	}
	vtime.Elapse(5 * time.Second)
	cfg := c.load(3)
	if slices.Contains(cfg.Cluster.Clients, b.client) {
		c.t.Errorf("in epoch %d, the correct r3 admits a client that no operator has seen", cfg.Cluster.Epoch)
	}
	operators, err := reconfig.ReadOperators(c.Dir(3))
	if c.must(err); len(operators.Keys) > 1 {
		c.t.Errorf("the correct r3 has an operator that no operator has seen, and the quorum is %d", operators.Quorum)
	}
}
