package epochs

import (
	"crypto/ed25519"
	"fmt"
	"maps"
	"math"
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

// epoch is a configuration that has begun, or that was only proposed.
type epoch struct {
	*cluster.Epoch
	document *reconfig.Document // the change that begins it; nil for the first
	before   *epoch
	machines []*machine // by group.ID.Index

	votes       []reconfig.Vote // for that change
	voters      group.Set       // by machine number
	change      [32]byte        // its document's digest
	certificate []byte          // nil if the change has none
	ended       host.Ending     // as correct replicas report it
	next        *epoch          // the epoch that follows
	submitted   bool            // the operators have submitted its forced reconfiguration

	key *reconfig.SubmissionKey // of a forced reconfiguration; only operators use it

	signers []ed25519.PrivateKey // the correct replicas that have signed its roster
}

func (s *simulation) newEpoch(c config.Cluster, d *reconfig.Document, before *epoch) (*epoch, error) {
	common, err := driver.NewSetup(c, host.Scale{}, kernel.Checksum{}, nil)
	if err != nil {
		return nil, err
	}
	e := &epoch{document: d, before: before,
		Epoch: &cluster.Epoch{Setup: common, History: new(cluster.History), View: uint64(c.Epoch)}}
	e.History = e.first().History
	for _, member := range c.Replicas {
		m := s.owner(member.PublicKey)
		if m == nil {
			return nil, fmt.Errorf("no machine has the key of r%d", member.ID)
		}
		e.machines, e.Members = append(e.machines, m), append(e.Members, m.Machine)
	}
	if d != nil {
		if e.change = d.Digest(); d.Change.Survivors != nil {
			e.Forced = d
		}
	}
	s.epochs = append(s.epochs, e)
	return e, nil
}

// first returns the epoch in which the stream of r began: the cluster's first, or that of the last reset.
func (e *epoch) first() *epoch {
	for e.before != nil && e.document.Change.Reset == nil {
		e = e.before
	}
	return e
}

// keptSince returns the last ordinal of an earlier epoch that no forced reconfiguration up to e has discarded, or
// math.MaxUint64 if there was none.
func (e *epoch) keptSince(earlier *epoch) uint64 {
	kept := uint64(math.MaxUint64)
	for ; e.Cluster.Epoch > earlier.Cluster.Epoch; e = e.before {
		if e.Forced != nil {
			kept = min(kept, e.Forced.Change.Survivors.Ordinal)
		}
	}
	return kept
}

// hasBegun reports whether a correct replica has entered the epoch.
func (e *epoch) hasBegun() bool { return e.before == nil || e.before.next == e }

// id returns a machine's replica ID; 0 if it is no member.
func (e *epoch) id(m *machine) group.ID {
	if i := slices.Index(e.machines, m); i >= 0 {
		return group.FromIndex(i)
	}
	return 0
}

// count returns how many members meet a condition.
func (e *epoch) count(is func(*machine) bool) int { return count(e.machines, is) }

func count[T any](all []T, is func(T) bool) (n int) {
	for _, one := range all {
		if is(one) {
			n++
		}
	}
	return n
}

// find returns the first element that meets a condition, or nil.
func find[T any](all []*T, is func(*T) bool) *T {
	if i := slices.IndexFunc(all, is); i >= 0 {
		return all[i]
	}
	return nil
}

// machine has one identity key, and may be a member of several epochs.
type machine struct {
	*cluster.Machine
	sim     *simulation
	replica *replica // nil while the machine is down
	running *epoch   // the configuration in its data directory
	dir     dataDir
	backup  *backup // the newest; may be nil
	gone    bool    // it was removed or destroyed

	keys          []ed25519.PrivateKey // the identity key, and then all session keys so far
	stolen        []string             // former session keys that the adversary has
	reclaimed     bool                 // it is Byzantine only until it has its new key
	circumstances circumstances        // when it last needed a new key

	process
}

// process is the state that a machine keeps in memory across epochs. A restart clears it.
type process struct {
	handoff  membership.Handoff // from the previous epoch
	seq      uint64             // of its last own update
	inFlight []wire.Update      // its own updates, which it submits again in the next epoch
	renewals membership.Renewals
	bridge   []*reconfig.Document // see Bridge
	skip     *epoch               // see Skip
	pledged  [32]byte             // the change of the last stored pledge when the process started
}

// dataDir is a data directory without its WALs and checkpoints. Each field is written atomically.
type dataDir struct {
	begun        []*epoch // the epochs that are known to have begun
	voted        []*epoch // the epochs that the replica has voted for
	ending       host.Ended
	marked       uint32             // the epoch in which the replica has begun a WAL
	newest       *driver.Checkpoint // the newest stable one
	loss         *lossRecord        // nil unless the replica needs a new key
	admitted     bool               // the replica has passed a check with its key, so the directory is no longer new
	blank        bool               // it was created from copies of the keys, and no epoch has begun in it
	identityOnly bool               // it was created from the identity key alone
	copied       bool               // it was restored from a backup
	noOperators  bool               // it lacks the operators' keys
	unmounted    map[string][]byte  // the WAL, while its disk is not mounted

	unserved    []*epoch                      // of begun, those whose changes are unconfirmed
	skippedTo   *epoch                        // the target of the last skip
	completions map[*epoch]*reconfig.Document // of begun, the changes that are stored with their completions
	pledges     map[*epoch]reconfig.Pledge
	ledger      *succession.Ledger // filled on demand: see ledgerWith
}

// newDataDir returns an empty data directory.
func newDataDir() dataDir {
	return dataDir{completions: map[*epoch]*reconfig.Document{}, pledges: map[*epoch]reconfig.Pledge{},
		ledger: new(succession.Ledger)}
}

// backUp returns a copy of the directory's history and markers that shares no mutable state with it.
func (d *dataDir) backUp() dataDir {
	c := newDataDir()
	c.begun, c.voted, c.unserved = slices.Clone(d.begun), slices.Clone(d.voted), slices.Clone(d.unserved)
	c.ending, c.marked, c.newest, c.skippedTo = d.ending, d.marked, d.newest, d.skippedTo
	maps.Copy(c.completions, d.completions)
	return c
}

// activeIn reports whether the machine has a correct replica that takes part in an epoch.
func (m *machine) activeIn(e *epoch) bool {
	return m.Up() && !m.Byzantine() && m.replica.epoch == e && !m.replica.Passive
}

func (s *simulation) addMachine(attacks bool) *machine {
	m := &machine{sim: s, Machine: s.AddMachine(s.drawNode(), s.plan.commit, s.plan.snapshot, 500), dir: newDataDir()}
	m.keys = []ed25519.PrivateKey{m.deriveKey(0)}
	if attacks {
		m.Attacks = s.drawAttacks()
	}
	s.machines = append(s.machines, m)
	return m
}

func (s *simulation) drawAttacks() []string {
	if s.plan.attacks != nil {
		return s.plan.attacks
	}
	attacks := driver.DrawAttacks(s.Rand, false)
	if s.Rand.IntN(2) == 0 {
		attacks = append(attacks, kernel.Choose(s.Rand, "wrong-checkpoints", "two-checkpoints", "no-checkpoints"))
	}
	return attacks
}

func (m *machine) address() string { return fmt.Sprintf("10.0.0.%d", m.Number) }

// asMember returns the machine's entry in the first configuration that lists it.
func (m *machine) asMember(id int) config.Replica {
	member := config.Addresses(id, config.BasePort, config.Host{ID: id, Host: m.address()})
	member.PublicKey = m.keys[0].Public().(ed25519.PublicKey)
	return member
}

// owner is the machine that has a key.
func (s *simulation) owner(key ed25519.PublicKey) *machine {
	matches := func(own ed25519.PrivateKey) bool { return key.Equal(own.Public()) }
	return find(s.machines, func(m *machine) bool { return slices.ContainsFunc(m.keys, matches) })
}

// Find implements host.Changes.
func (m *machine) Find(change [32]byte) *reconfig.Document {
	for _, e := range slices.Concat(m.dir.voted, m.dir.begun) {
		if e.change == change {
			return e.document
		}
	}
	return nil
}

// after is the epoch that followed another, as far as the machine knows; nil if it knows none.
func (m *machine) after(number uint32) *epoch {
	return find(m.dir.begun, func(e *epoch) bool { return e.Cluster.Epoch == number+1 })
}

// nextSeq returns the sequence number of the machine's next own update.
func (m *machine) nextSeq() uint64 {
	m.seq = max(m.seq+1, uint64(m.Calendar())/1000)
	return m.seq
}

// describe is Status with the state of the check for lost state.
func (m *machine) describe() string {
	r := m.replica
	switch {
	case m.gone:
		return fmt.Sprintf("%s has been removed", m)
	case r == nil:
	case r.startup.silent || r.startup.forgot:
		return fmt.Sprintf("%s: %s has lost the record of its signed messages: %s", m, r, r.status.why)
	case r.startup.check != membership.NoCheck:
		return fmt.Sprintf("%s: %s may have lost state: %s", m, r, r.status.why)
	}
	return m.Status()
}
