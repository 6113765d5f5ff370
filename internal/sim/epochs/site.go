package epochs

import (
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/cluster"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// reign is one epoch, or one that operators wanted and the cluster did not decide.
type reign struct {
	*cluster.Epoch
	document *reconfig.Document // that begins it; nil: it is the first
	before   *reign
	sites    []*site // by group.ID.Index

	votes   []reconfig.Vote // for it, of the epoch before
	voters  group.Set       // who cast them, by site
	change  [32]byte        // its document's digest
	payload []byte          // of its decision; nil: there is none
	ended   host.Ending     // how correct replicas say that it ends
	next    *reign          // the epoch that follows
	called  bool            // operators have had survivors begin it

	key *reconfig.SubmissionKey // of a forced reconfiguration; only operators use it

	signers []ed25519.PrivateKey // the correct replicas that have signed its roster
}

// newReign is the epoch of a configuration.
func (y *dynasty) newReign(c config.Cluster, d *reconfig.Document, before *reign) (*reign, error) {
	common, err := driver.NewSetup(c, host.Scale{}, kernel.Checksum{}, nil)
	if err != nil {
		return nil, err
	}
	r := &reign{document: d, before: before,
		Epoch: &cluster.Epoch{Setup: common, History: new(cluster.History), View: uint64(c.Epoch)}}
	r.History = r.first().History
	for _, member := range c.Replicas {
		s := y.owner(member.PublicKey)
		if s == nil {
			return nil, fmt.Errorf("no machine has the key of r%d", member.ID)
		}
		r.sites, r.Members = append(r.sites, s), append(r.Members, s.Machine)
	}
	if d != nil {
		if r.change = d.Digest(); d.Change.Survivors != nil {
			r.Forced = d
		}
	}
	y.reigns = append(y.reigns, r)
	return r, nil
}

// first returns the epoch in which the stream of r began: the cluster's first, or that of the last reset.
func (r *reign) first() *reign {
	for r.before != nil && r.document.Change.Reset == nil {
		r = r.before
	}
	return r
}

// id is a site's in an epoch; 0 if it has no replica there.
func (r *reign) id(s *site) group.ID {
	if i := slices.Index(r.sites, s); i >= 0 {
		return group.FromIndex(i)
	}
	return 0
}

// site is a machine with one key, which may be a replica's in several epochs.
type site struct {
	*cluster.Machine
	world     *dynasty
	keys      []ed25519.PrivateKey // that it has had; the first is its permanent one
	promise   *promise             // what its folder says of a new key that it needs; nil: it needs none
	blank     bool                 // its folder was made from copies of its keys, and nothing has begun there
	admitted  bool                 // it has passed a check with its key, so its directory is no longer new
	handoff   membership.Handoff   // from the previous epoch of its process
	bare      bool                 // … of its permanent key alone
	forgetful *reign               // where it may contradict what it has forgotten; nil: nowhere
	copied    bool                 // its folder is an older copy, and it does not know what it has forgotten
	late      map[string][]byte    // the log on a disk that is not there yet; nil: it is there
	stranger  bool                 // its folder does not say who the operators are
	copy      *backup              // the newest copy of its folder; nil: there is none
	ailment   ailment              // when it lost its disk, or was cleaned
	cleaned   bool                 // … whose owner has it again as soon as it has a new key
	stolen    []string             // session keys that an intruder has, who had the machine before that
	term      *term                // nil: it does not run
	gone      bool                 // operators have removed it, and it knows
	numbers   uint64               // last one of its own updates
	under     []wire.Update
	// On its disk are logs, one for each epoch, checkpoints, and what the fields below say. Each of these is written
	// whole or not at all.
	running  *reign              // whose configuration is in its folder
	begun    []*reign            // that it knows to have followed each other
	wants    []*reign            // that it has voted for
	ending   host.Ended          //
	renewals membership.Renewals // of which it knows
	bridge   []*reign            // see Bridge
	unserved []*reign            // of begun, those whose changes are unconfirmed
	marked   uint32              // epoch in which it has begun a log
	pledges  map[*reign]reconfig.Pledge
	pledged  [32]byte           // the change of its last pledge before the current process
	newest   *driver.Checkpoint // the newest checkpoint that a quorum has

	completions map[*reign]*reconfig.Document // of begun, the changes that it has stored with their completions
	ledger      succession.Ledger             // a cache of showRosters
}

// build makes a machine.
func (y *dynasty) build(lies bool) *site {
	s := &site{world: y, Machine: y.AddMachine(y.drawNode(), y.plan.commit, y.plan.snapshot, 500),
		pledges: map[*reign]reconfig.Pledge{}, completions: map[*reign]*reconfig.Document{}}
	s.keys = []ed25519.PrivateKey{s.seeded(0)}
	if lies {
		s.Attacks = y.lies()
	}
	y.sites = append(y.sites, s)
	return s
}

// lies draws what a liar does.
func (y *dynasty) lies() []string {
	if y.plan.attacks != nil {
		return y.plan.attacks
	}
	attacks := driver.DrawAttacks(y.Rand, false)
	if y.Rand.IntN(2) == 0 {
		attacks = append(attacks, kernel.Choose(y.Rand, "wrong-checkpoints", "two-checkpoints", "no-checkpoints"))
	}
	return attacks
}

// address is the machine's in the network of its cluster.
func (s *site) address() string { return fmt.Sprintf("10.0.0.%d", s.Number) }

// replica is how the first configuration with the machine's lists it.
func (s *site) replica(id int) config.Replica {
	r := config.Addresses(id, config.BasePort, config.Host{ID: id, Host: s.address()})
	r.PublicKey = s.keys[0].Public().(ed25519.PublicKey)
	return r
}

// owner is the machine that has a key.
func (y *dynasty) owner(key ed25519.PublicKey) *site {
	for _, s := range y.sites {
		if slices.ContainsFunc(s.keys, func(own ed25519.PrivateKey) bool { return key.Equal(own.Public()) }) {
			return s
		}
	}
	return nil
}

// Find implements host.Changes.
func (s *site) Find(change [32]byte) *reconfig.Document {
	for _, r := range slices.Concat(s.wants, s.begun) {
		if r.change == change {
			return r.document
		}
	}
	return nil
}

// after is the epoch that followed another, as far as the machine knows; nil if it knows none.
func (s *site) after(epoch uint32) *reign {
	for _, r := range s.begun {
		if r.Cluster.Epoch == epoch+1 {
			return r
		}
	}
	return nil
}

// number is the next one of the machine's own updates.
func (s *site) next() uint64 {
	s.numbers = max(s.numbers+1, uint64(s.Calendar())/1000)
	return s.numbers
}

// client is who submits the machine's own updates.
func (s *site) client() (id wire.ClientID) {
	if s.world.mixture != nil {
		return s.permanent()
	}
	binary.LittleEndian.PutUint64(id[:], uint64(s.Number))
	copy(id[8:], "the session of a replica")
	return id
}

// standing is where the machine is, for people.
func (s *site) standing() string {
	t := s.term
	switch {
	case s.gone:
		return fmt.Sprintf("%s has been removed", s)
	case t == nil:
	case t.silent || t.forgot:
		return fmt.Sprintf("%s: %s has lost the record of its signed messages: %s", s, t, t.why)
	case t.check != membership.NoCheck:
		return fmt.Sprintf("%s: %s may have lost state: %s", s, t, t.why)
	}
	return s.Status()
}
