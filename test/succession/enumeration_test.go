package succession

import (
	"crypto/ed25519"
	"errors"
	"flag"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	verifier "github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

var everyChange = flag.Bool("every-change", false, "show all abandoned changes to the parties, and not a sample")

// claimedSessions is the value of limits.sessions in every abandoned change, and in no real epoch.
const claimedSessions = "70000"

// changeKind is how a change would begin its epoch.
type changeKind string

const (
	ordinaryChange changeKind = "ordinary"
	forcedChange   changeKind = "forced"
	keylessChange  changeKind = "forced by 1.5.0"
)

// changeShape describes a change. It keeps the first faulty and the last correct replicas, and adds fresh machines.
type changeShape struct {
	faulty, correct, fresh int
	kind                   changeKind
	rotated                bool // r1 appends a rotation of its key, which needs no other signature
}

// enumeration is a cluster that was stopped in the epoch that all parties trust.
type enumeration struct {
	*deployment
	anchor  config.Cluster
	trusted dirFiles
	members []standIn // as the replicas were
	fresh   []standIn
	waiting dirFiles // of a new machine for another change
	node    dirFiles // of an overlay node
	result  client.Result
	backup  *manage.Backup
}

// TestNoLivePartyFollowsAbandonedChange enumerates the memberships that operators can sign. The f Byzantine replicas
// and all new machines claim that the change began an epoch, and sign its roster. `make abandoned` runs all of them.
//
//make:test-long
//make:test-virtual n=4
func TestNoLivePartyFollowsAbandonedChange(t *testing.T) {
	enumerate(t, (*enumeration).showToLiveParties, func(s changeShape, n, _ int) bool {
		return n == 4 && s == changeShape{1, 1, 2, keylessChange, false} ||
			n == 7 && s == changeShape{2, 2, 2, ordinaryChange, false}
	})
}

// TestNoVerifierAcceptsAbandonedChange is the same enumeration for forged receipts and backups.
//
//make:test-long
//make:test-virtual n=4
func TestNoVerifierAcceptsAbandonedChange(t *testing.T) {
	enumerate(t, (*enumeration).showToVerifiers, func(s changeShape, _, f int) bool {
		return s.faulty == f && s.correct <= 2 && !s.rotated && s.kind != keylessChange
	})
}

// enumerate calls show, which reports for each party whether it has accepted a claim.
func enumerate(t *testing.T, show func(*enumeration, *falseClaim) map[string]bool,
	inSample func(s changeShape, n, f int) bool) {
	for _, size := range []group.Group{group.MustNew(1, 0), group.MustNew(1, 1), group.MustNew(2, 0)} {
		n, f := size.N(), size.F()
		selected := slices.DeleteFunc(shapes(n, f), func(s changeShape) bool { return !*everyChange && !inSample(s, n, f) })
		// In a positive control, one more member makes the claim, which must convince every party.
		controls := slices.DeleteFunc(shapes(n, f), func(s changeShape) bool {
			return s.faulty+s.correct < n || s.fresh > 0 || !*everyChange && (n > 4 || s.rotated || s.kind != forcedChange)
		})
		if len(selected) == 0 {
			continue
		}
		t.Run(fmt.Sprint("n=", n), func(t *testing.T) {
			deploy(t, n, func(*config.Cluster) {}, func(d *deployment) {
				e, shown := newEnumeration(d), 0
				for _, s := range controls {
					e.want(true, s, show(e, e.claim(e.signShape(s), s, f+1)))
				}
				for _, s := range selected {
					if change := e.signShape(s); change != nil {
						shown++
						e.want(false, s, show(e, e.claim(change, s, f)))
					}
				}
				if d.t.Log(shown, "claims,", len(controls), "controls"); shown == 0 {
					d.t.Error("operators can sign none of the changes")
				}
			})
		})
	}
}

func (e *enumeration) want(accepted bool, s changeShape, parties map[string]bool) {
	maps.DeleteFunc(parties, func(_ string, is bool) bool { return is == accepted })
	if len(parties) > 0 {
		e.t.Errorf("%+v: accepted is %v, want %v, for %q", s, !accepted, accepted, slices.Sorted(maps.Keys(parties)))
	}
}

func shapes(n, f int) (all []changeShape) {
	for faulty := range f + 1 {
		for correct := range n - f + 1 {
			for fresh := range 3 {
				for _, kind := range []changeKind{ordinaryChange, forcedChange, keylessChange} {
					if all = append(all, changeShape{faulty, correct, fresh, kind, false}); faulty == f {
						all = append(all, changeShape{faulty, correct, fresh, kind, true})
					}
				}
			}
		}
	}
	return all
}

// newEnumeration replaces the last replica, so that there are files of a joining member, and then stops the cluster.
func newEnumeration(d *deployment) *enumeration {
	e := &enumeration{deployment: d}
	replacement := func() (string, manage.Plan, *deployedReplica) {
		s := d.newMachine(config.Replica{ID: len(d.servers)})
		file, plan := d.sign(manage.Change{Edits: config.Edits{Replace: []config.Replica{s.listed}}})
		return file, plan, s
	}
	d.commit(replacement())
	_, plan, waiting := replacement()
	d.join(waiting, plan.Next)
	e.anchor, e.trusted, e.waiting = d.load(d.servers[0]).Cluster, maps.Clone(d.first), waiting.archive
	e.trusted[config.ClusterFile] = e.anchor.Encode()
	e.result, e.node = d.signedResult(d.clusterFile("client", e.trusted)), e.newOverlayNode()
	var err error
	e.backup, err = d.manager.Backup(d.context(), d.newPath("backup"), manage.BackupOptions{Key: d.shared})
	d.must(err)
	vtime.Elapse(time.Second)
	for _, s := range d.servers {
		conn, err := operator.Dial(d.context(), s.listed.ClientAddress, s.listed.PublicKey, d.operator)
		d.must(err)
		state, err := conn.State(d.context())
		d.must(errors.Join(err, conn.Close()))
		e.members = append(e.members, standIn{listed: s.listed, key: d.load(s).Key, cluster: e.anchor, state: state})
	}
	for range 2 {
		s, m := d.newMachine(config.Replica{ID: 1}), e.members[0]
		m.listed = s.listed
		m.key, err = config.ReadKey(filepath.Join(s.dir, config.KeyFile))
		d.must(err)
		e.fresh = append(e.fresh, m)
	}
	d.stopAll()
	for i, s := range d.servers { // a follower that skips an epoch also asks for the roster of its own
		store, err := verifier.OpenStore(s.dir, e.anchor.ID)
		if d.must(err); store.Count(e.anchor.Epoch, e.anchor.Epoch) == 0 {
			d.t.Fatalf("r%d has not stored the roster of its epoch", s.listed.ID)
		}
		e.members[i].rosters = &store.Ledger
	}
	return e
}

// signShape returns the signed change, or nil if replicas would refuse it as invalid.
func (e *enumeration) signShape(s changeShape) *reconfig.Document {
	size, err := group.ForSize(s.faulty + s.correct + s.fresh)
	if err != nil {
		return nil
	}
	next, err := e.anchor.Edit(config.Edits{Settings: []string{"limits.sessions=" + claimedSessions}})
	e.must(err)
	next.Epoch, next.F, next.K, next.Replicas = next.Epoch+1, size.F(), size.K(), nil
	for i, m := range slices.Concat(e.members[:s.faulty], e.members[len(e.members)-s.correct:], e.fresh[:s.fresh]) {
		m.listed.ID = i + 1
		next.Replicas = append(next.Replicas, m.listed)
	}
	c := reconfig.Change{Cluster: next.ID, Epoch: next.Epoch, Before: e.anchor.Digest(), Next: next,
		Until: time.Now().Add(time.Hour), Operators: reconfig.Operators(e.operators())}
	if s.kind != ordinaryChange { // no replica is beyond Newest, so none has a reason of its own to refuse
		c.Survivors = &reconfig.Survivors{Ordinal: e.result.Ordinal - 1, Digest: [32]byte{7}, Newest: 1000,
			Form: reconfig.FormOf(e.anchor)}
	}
	d, err := reconfig.NewDocument(c)
	if s.kind == forcedChange {
		d, _, err = reconfig.NewForced(c, [ed25519.SeedSize]byte{1})
	}
	e.must(err)
	if d.Sign(e.operator); d.Check(e.anchor, c.Operators) != nil {
		return nil
	}
	return d
}

// claim returns what the first members and the new machines say about a change.
func (e *enumeration) claim(d *reconfig.Document, s changeShape, members int) *falseClaim {
	c := &falseClaim{shape: s, by: slices.Concat(e.members[:members], e.fresh[:s.fresh]), correct: e.members[members:]}
	if c.add(e.anchor, d); s.rotated {
		session := client.NewKey()
		rotation, err := reconfig.NewRenewal(d.Change.Next, d.Change.Operators, 1, session.Public().(ed25519.PublicKey),
			func(b []byte) ([]byte, error) { return ed25519.Sign(c.by[0].key, b), nil })
		e.must(err)
		rotation.Introduce(d.Change.Next, session)
		c.add(d.Change.Next, rotation)
		c.by[0].key = session
	}
	return c
}
