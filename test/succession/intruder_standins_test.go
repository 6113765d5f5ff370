package succession

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	verifier "github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

func (d *deployment) firstCluster() config.Cluster {
	c, err := config.ParseCluster(config.ClusterFile, d.first[config.ClusterFile])
	d.must(err)
	return c
}

// canForgeFirstEpoch reports whether the intruder has more than f of the first session keys.
func (x *intruder) canForgeFirstEpoch() bool {
	first := x.firstCluster()
	return len(slices.DeleteFunc(first.Replicas, func(r config.Replica) bool { return x.sessionKey(r) == nil })) > first.F
}

// falseCluster returns a configuration that admits the intruder's client.
func (x *intruder) falseCluster(c config.Cluster) config.Cluster {
	c.Replicas, c.Clients = slices.Clone(c.Replicas), append(slices.Clone(c.Clients), x.client)
	c, err := config.ParseCluster("false", c.Encode())
	x.must(err)
	return c
}

func (x *intruder) falseOperators() reconfig.Operators {
	return reconfig.Operators{Quorum: 1, Keys: append(x.operators().Keys, x.client[:])}
}

// falseRotation returns a key rotation without a valid certificate, which parties that skip epochs cannot check.
func (x *intruder) falseRotation(before config.Cluster, id int, key ed25519.PrivateKey) *reconfig.Document {
	d, err := reconfig.NewRenewal(before, reconfig.Operators(x.operators()), id, key.Public().(ed25519.PublicKey),
		func(statement []byte) ([]byte, error) { return ed25519.Sign(key, statement), nil })
	x.must(err)
	return d
}

// divert leads all new connections to the stand-ins of forge.
func (x *intruder) divert(anchor config.Cluster, operators reconfig.Operators) (heard *transcript, stop func()) {
	heard, routes, stopServing := x.forge(anchor, operators, 0)
	x.network.routes.Store(&routes)
	return heard, func() {
		x.network.routes.Store(nil)
		stopServing()
	}
}

// forge runs stand-ins for a false cluster two epochs after anchor. Every stolen key of the anchor signs its roster,
// and answers where routes lead from its replica's address. The replica with the ID kept, if any, stays a member.
func (x *intruder) forge(anchor config.Cluster, operators reconfig.Operators,
	kept int) (heard *transcript, routes map[string]string, stop func()) {
	before := x.falseCluster(anchor)
	before.Epoch, before.RotatedFrom = anchor.Epoch+1, reconfig.SeriesOf(&x.approved)
	claim, routes := &falseClaim{transcript: &transcript{byKey: map[[32]byte][]byte{}}}, map[string]string{}
	for i := range before.Replicas {
		r := &before.Replicas[i]
		if r.ID == kept {
			continue
		}
		key := x.sessionKey(*r)
		if key == nil {
			key = client.NewKey()
			r.Identity, r.PublicKey = r.Permanent(), key.Public().(ed25519.PublicKey)
		}
		own, err := testcluster.Addresses(r.ID)
		x.must(err)
		routes[r.PeerAddress], routes[r.ClientAddress] = own.PeerAddress, own.ClientAddress
		claim.by = append(claim.by, standIn{listed: own, key: key,
			state: operator.State{Newest: 1, Rules: config.NewestRules, Operators: &operators}})
	}
	rotated := client.NewKey()
	claim.add(anchor, x.falseRotation(before, claim.by[0].listed.ID, rotated))
	between := verifier.RosterOf(&before)
	between.Kind = verifier.Rotation
	claim.Rosters = slices.Insert(claim.Rosters, 0, claim.sign(anchor, between))
	claim.Rosters = slices.Insert(claim.Rosters, 0, verifier.Signed{Roster: verifier.RosterOf(&anchor)})
	claim.by[0].key = rotated
	return claim.transcript, routes, x.serveClaim(claim)
}

// startAmongStandIns starts a rebuilt replica while it and the scheduler can reach only the intruder.
func (x *intruder) startAmongStandIns(s *deployedReplica) error {
	heard, stop := x.divert(x.load(s).Cluster, reconfig.Operators(x.operators()))
	defer stop()
	x.start(s)
	vtime.Elapse(claimTime)
	if len(heard.keysWith(`"ask":"rosters"`)) == 0 {
		x.t.Fatal("the stand-ins were not asked for their rosters")
	}
	if err := x.checkFiles(s.dir); err != nil {
		return err
	}
	_, err := x.scheduler.World.Look(x.context())
	if err == nil {
		return fmt.Errorf("%w: the scheduler accepts the stand-ins", errUnapproved)
	}
	return x.checkFiles(x.currentDir())
}

// misleadOperator diverts an operator who has the first files, for which the stolen keys suffice. The command must
// show the false client, and refuse false operators. The real cluster must refuse a change that is signed anyway.
func (x *intruder) misleadOperator() error {
	sign := func(operators reconfig.Operators) (dir, file, shown string, err error) {
		_, stop := x.divert(x.firstCluster(), operators)
		defer stop()
		manager, change := x.managerWith(x.first), settingChange("limits.sessions=20000")
		manager.Confirm = func(question string, p manage.Plan) error {
			shown += p.Text + question
			return x.checkFiles(manager.Dir)
		}
		change.Out = x.newPath("change")
		_, err = manager.Reconfigure(x.context(), change, x.operator)
		return manager.Dir, change.Out, shown, err
	}
	dir, file, _, err := sign(x.falseOperators())
	if signed, _ := vfs.Exists(file); signed || !errors.Is(err, survey.ErrUnproven) {
		return fmt.Errorf("%w: want a refusal of unproven operators, got %v", errUnapproved, err)
	}
	unsaved := x.checkFiles(dir)
	_, file, shown, err := sign(reconfig.Operators(x.operators()))
	if err != nil || !strings.Contains(shown, fmt.Sprintf("%x", x.client[:4])) {
		return fmt.Errorf("%w: want the client %x in the plan; error: %v; plan:\n%s", errUnapproved, x.client, err, shown)
	}
	_, err = x.managerWith(x.read(x.currentDir())).Submit(x.context(), file)
	if err == nil {
		return fmt.Errorf("%w: the cluster accepts a change of the false configuration", errUnapproved)
	}
	return errors.Join(unsaved, x.checkApproved())
}
