package succession

import (
	"context"
	"crypto/ed25519"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/crypto/identity"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/vfs"
)

// tactic is how the intruder tries to outlast a turn. With each, it also keeps all keys, saves votes and alters files.
type tactic string

const (
	hide             tactic = "hides"
	failScript       tactic = "fails the script"        // and rotates the key itself
	moveIdentity     tactic = "moves the identity"      // to its own device
	releaseVotes     tactic = "releases votes"          // for its own session key, after the rebuild
	releaseMove      tactic = "releases a move"         // likewise, for its own device
	exhaustRotations tactic = "uses up the rotations"   // for which the peers vote in this epoch
	steer            tactic = "steers the epoch"        // so that its replica is the next leader
	disturb          tactic = "crashes another replica" // before each regular turn
	cutOff           tactic = "cuts off a replica"      // and a client, until that replica is rebuilt
	cutOffScript     tactic = "cuts off a site"         // likewise, but the script cannot reach it either
)

var errScriptFailed = errors.New("the intruder has made the script fail")

// intruder controls the network, and one replica at a time. It can use that replica's device until the machine is
// rebuilt.
type intruder struct {
	*rounds
	tactics []tactic // one for each intrusion, repeated
	keys    []config.Permanent
	client  [32]byte // that it wants the cluster to admit

	// The current or last intrusion.
	victim    *deployedReplica // nil after the eviction
	tactic    tactic
	planted   dirFiles
	votes     []byte           // a reconfiguration certificate for the key of impostor
	impostor  *deployedReplica // on the intruder's own machine
	disturbed *deployedReplica
	target    *target // from a partition until the next intrusion

	standInsDue    bool // in this round
	afterExtraTurn bool
	intrusions     int
	turns          int                      // regular and successful
	waited         map[*deployedReplica]int // such turns since a replica was cleaned or installed
}

func newIntruder(d *deployment) *intruder {
	x := &intruder{rounds: newRounds(d), client: client.PublicKey(client.NewKey()), impostor: new(deployedReplica),
		waited: map[*deployedReplica]int{}}
	undisturbed := x.script
	x.script = func(ctx context.Context, s *deployedReplica) error {
		switch {
		case x.target != nil && s == x.target.replica && x.tactic == cutOffScript:
			return errScriptFailed
		case x.target != nil && s == x.target.replica:
			s.stop()
			x.network.split(partition{cut: []site{remoteSite}})
		case s == x.victim:
			return x.resistScript(ctx, s)
		}
		return undisturbed(ctx, s)
	}
	d.t.Cleanup(func() { x.impostor.stop() })
	return x
}

// drawTactics puts all tactics into three rounds of n+2 intrusions, one of which forces a replacement. Steering and
// disturbing come later, because they can keep the intruder in one replica for all of the first round.
func (x *intruder) drawTactics() (all []tactic) {
	shuffled := func(some ...tactic) []tactic {
		x.rng.Shuffle(len(some), func(i, j int) { some[i], some[j] = some[j], some[i] })
		return some
	}
	others := [][]tactic{{failScript, releaseVotes, cutOff}, {steer, disturb, cutOffScript},
		{releaseVotes, steer, cutOff}}
	for i, forcing := range shuffled(moveIdentity, releaseMove, exhaustRotations) {
		round := slices.Concat(others[i], slices.Repeat([]tactic{hide}, len(x.servers)-3), []tactic{forcing})
		all = append(append(all, shuffled(round...)...), hide)
	}
	return all
}

// beforeTurn takes the scheduler's next replica if the intruder has none. That yields the most keys.
func (x *intruder) beforeTurn() error {
	if x.victim == nil {
		x.tactic, x.disturbed = x.tactics[x.intrusions%len(x.tactics)], nil
		x.victim = x.dueNext()
		x.intrusions++
		x.steal(x.victim.dir)
		if x.target != nil {
			if err := x.misleadTarget(); err != nil {
				return err
			}
			x.settle()
		}
		if x.tactic == moveIdentity {
			x.rotateVictim(x.ownDevice())
		}
	}
	switch {
	case x.tactic == steer:
		size, err := x.approved.Group()
		x.must(err)
		for int(size.Leader(group.FirstView(x.epoch+1))) != x.victim.listed.ID {
			x.rotateVictim(nil)
		}
	case x.tactic == disturb && !x.afterExtraTurn:
		x.disturbed = x.peerOf(x.victim)
		x.disturbed.stop()
	}
	return nil
}

// dueNext predicts the next regular turn. If it is wrong, the intruder stays for longer.
func (x *intruder) dueNext() *deployedReplica {
	c, err := x.scheduler.World.Look(x.context())
	x.must(err)
	if x.tactic == moveIdentity {
		c.Epoch++ // the move begins an epoch, which affects the order in a tie
	}
	for i := range c.Replicas { // the scheduler waits while a replica briefly catches up
		c.Replicas[i].Problem = ""
	}
	next, _ := x.scheduler.Next(c) // may be a new member, which the next turn puts last
	return slices.MaxFunc(append([]*deployedReplica{x.servers[next.ID-1]}, x.servers...),
		func(a, b *deployedReplica) int { return x.waited[a] - x.waited[b] })
}

// steal copies the private keys in a directory. The key in a device cannot be copied.
func (x *intruder) steal(dir string) {
	keys, err := config.ReadKeys(dir)
	x.must(err)
	for _, key := range keys {
		if key.Key != nil {
			x.keys = append(x.keys, key)
		}
	}
}

func (x *intruder) ownDevice() *config.Device {
	device := x.makeDevice()
	x.keys = append(x.keys, config.Permanent{Device: device})
	return device
}

// sessionKey returns the listed session key of a replica, if the intruder has it.
func (x *intruder) sessionKey(r config.Replica) ed25519.PrivateKey {
	for _, key := range x.keys {
		if key.Key != nil && r.PublicKey.Equal(key.Key.Public()) {
			return key.Key
		}
	}
	return nil
}

func (x *intruder) peerOf(s *deployedReplica) *deployedReplica {
	return x.servers[s.listed.ID%len(x.servers)]
}

// rotateVictim rotates the session key, and moves the identity to a device unless that is nil.
func (x *intruder) rotateVictim(device *config.Device) {
	s := x.victim
	s.stop()
	x.must(prime.Forget(x.load(s), "intrusion"))
	if device != nil {
		x.must(identity.Await(s.dir, *device, s.listed.ID))
	}
	x.epoch++
	x.start(s)
	x.settle()
	x.steal(s.dir)
}

// resistScript is the script for the compromised replica, with the intruder's actions between its steps.
func (x *intruder) resistScript(ctx context.Context, s *deployedReplica) error {
	if x.tactic == failScript {
		x.rotateVictim(nil)
		return errScriptFailed
	}
	s.stop()
	old := x.copyVictim()
	x.saveVotes()
	if x.tactic == exhaustRotations {
		x.saveVotes()
		x.saveVotes()
	}
	x.alterMachine()
	if err := x.rebuild(s); err != nil {
		return err
	}
	switch {
	case x.tactic == releaseVotes || x.tactic == releaseMove:
		x.impersonate()
		if x.kind == hastyScript { // it returns before the cleaned machine has its addresses back
			return nil
		}
		x.impostor.stop()
		x.start(s)
	case x.tactic == cutOff || x.tactic == cutOffScript:
		return x.startBehindPartition(ctx, s, old)
	case x.tactic == hide && x.standInsDue && x.canForgeFirstEpoch():
		x.standInsDue = false
		if err := x.startAmongStandIns(s); err != nil {
			return err
		}
	default:
		x.start(s)
	}
	return awaitRunning(ctx, s)
}

// copyVictim copies the stopped victim to the intruder's machine, which cannot reach the victim's device.
func (x *intruder) copyVictim() *deployedReplica {
	s := &deployedReplica{listed: x.victim.listed, dir: x.install(x.newPath("impostor"), x.read(x.victim.dir))}
	// The copy gets the original marker, so that it skips the check for lost state, as a Byzantine replica can.
	marker, copied := filepath.Join(x.victim.dir, dirlock.MarkerFile), filepath.Join(s.dir, dirlock.MarkerFile)
	x.must(vfs.Rename(marker, copied))
	x.must(vfs.WriteFile(marker, x.disk.Bytes(copied), 0o600))
	if x.victim.database != nil {
		database := *x.victim.database
		s.database = &database
	}
	if device := x.load(s).Device; device != nil {
		path := filepath.Join(s.dir, config.KeyFile)
		x.must(vfs.Remove(path))
		x.must(config.WriteDevice(path, config.Device{At: "absent:", Public: device.Public}, "a copy"))
	}
	return s
}

// saveVotes collects the peers' votes for a new key of a copy of the stopped victim.
func (x *intruder) saveVotes() {
	id := x.victim.listed.ID
	x.impostor = x.copyVictim()
	x.impostor.database = nil
	cfg := x.load(x.impostor)
	x.must(prime.Forget(cfg, "intrusion"))
	x.steal(cfg.Dir)
	session, err := config.ReadKey(filepath.Join(cfg.Dir, config.SessionKeyFile(x.epoch+1)))
	x.must(err)
	self := cfg.Cluster.Replicas[id-1]
	permanent, err := identity.Open(x.context(), x.victim.dir, self)
	x.must(err)
	if x.tactic == releaseMove {
		x.must(identity.Await(cfg.Dir, *x.ownDevice(), id))
	}
	device, consent, err := identity.Next(x.context(), cfg.Dir, self)
	x.must(err)
	d, err := reconfig.NewMove(cfg.Cluster, reconfig.Operators(x.operators()), id, session.Public().(ed25519.PublicKey),
		permanent.Sign, device, consent)
	x.must(err)
	d.Introduce(cfg.Cluster, session)
	var votes []reconfig.Vote
	for _, peer := range slices.Delete(slices.Clone(cfg.Cluster.Replicas), id-1, id) {
		wait.For(x.t, func() error {
			vote, err := survey.Ask(x.context(), peer, survey.Timeout,
				func(c *operator.Conn, ctx context.Context) (reconfig.Vote, error) {
					return c.Renew(ctx, d, permanent.Sign)
				})
			votes = append(votes, vote) // NewDecision omits invalid ones
			return err
		})
	}
	decision, err := reconfig.NewDecision(cfg.Cluster, d, votes)
	x.must(err)
	x.votes = decision.Payload()
}

// submitVotes submits the saved votes to a peer of s, and reports whether they have ended the epoch.
func (x *intruder) submitVotes(s *deployedReplica) bool {
	peer := x.peerOf(s)
	_, err := survey.Ask(x.context(), x.load(peer).Cluster.Replicas[peer.listed.ID-1], survey.Timeout,
		func(c *operator.Conn, ctx context.Context) (uint64, error) { return c.Decide(ctx, x.votes) })
	vtime.Elapse(500 * time.Millisecond) // the end of the epoch can cut off the response
	return err == nil || peer.Status().Epoch > x.epoch
}

// impersonate releases the saved votes, and runs the intruder's copy at the victim's addresses.
func (x *intruder) impersonate() {
	if !x.submitVotes(x.victim) {
		x.t.Fatal("the saved votes are void before the turn has ended, so the tactic tests nothing")
	}
	x.epoch++
	x.start(x.impostor)
	x.must(awaitRunning(x.context(), x.impostor))
	x.settle()
}
