package checkpoints

import (
	"cmp"
	"crypto/sha256"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/vfs"
)

func storeOptions(cfg config.Config) snapshot.Options {
	return snapshot.Options{Dir: filepath.Join(cfg.Dir, Directory),
		Owner: ownerOf(cfg.Cluster.ID, cfg.Cluster.Digest(), byte(cfg.Node.ID))}
}

// Storage holds a replica's checkpoints and its spool across epochs, so that a recovery outlasts them. The zero value is ready for use.
type Storage struct {
	Pins transfer.Pins // of peers and readers

	store   *snapshot.Store   // nil before the first epoch
	durable bool              // that is on disk; a replica that must not sign runs an epoch without its disk
	memory  *snapshot.Memory  // holds the checkpoints otherwise
	spool   *reader.SpoolTail // between two epochs; nil if there is no spool
}

// enter returns the store for the epoch of a service. The previous epoch's service has stopped.
func (t *Storage) enter(s *Service) (_ *snapshot.Store, err error) {
	options := storeOptions(s.o.Config)
	if t.store != nil && t.durable == s.durable() {
		t.store.SetOwner(options.Owner)
		return t.store, nil
	}
	t.Close()
	log := s.o.Log // the store must not keep the service alive
	options.Once, options.Note = s.formerOwners(), func(what string) { log.Warn("checkpoints: " + what) }
	options.OwnersForgotten = s.o.Changes != nil && s.o.Changes.Shortened()
	t.durable = s.durable()
	if !t.durable {
		t.memory = cmp.Or(t.memory, snapshot.NewMemory(EphemeralBytes))
		options.Disk = t.memory
	}
	t.store, err = snapshot.Open(options)
	return t.store, err
}

// Close closes the files, and waits for the disk.
func (t *Storage) Close() {
	if t.store != nil {
		t.store.Close()
		t.store = nil
	}
}

// ownerOf identifies a replica under a configuration.
func ownerOf(cluster, digest [32]byte, self byte) [32]byte {
	b := append([]byte("prime-checkpoints-v1\x00"), cluster[:]...)
	return sha256.Sum256(append(append(b, digest[:]...), self))
}

// formerOwners recognizes the owners of checkpoints from earlier epochs, in which the replica may have had another
// number. It searches from the newest epoch backwards, so the usual cost does not grow with the cluster's age.
func (s *Service) formerOwners() func([32]byte) bool {
	if s.o.Changes == nil {
		return nil
	}
	cluster, epoch, changes := s.o.Config.Cluster.ID, s.o.Config.Cluster.Epoch, s.o.Changes
	return func(owner [32]byte) bool {
		for _, digest := range slices.Backward(changes.FormerConfigurations(epoch)) {
			for id := 1; id <= group.MaxReplicas; id++ {
				if owner == ownerOf(cluster, digest, byte(id)) {
					return true
				}
			}
		}
		return false
	}
}

// Began returns Options.Began.
func (s *Service) Began() uint64 { return s.o.Began }

// Store returns the stored checkpoints.
func (s *Service) Store() *snapshot.Store { return s.store }

// At returns the stored checkpoint of an ordinal; zero if there is none.
func (s *Service) At(ordinal uint64) transfer.Target {
	c, err := s.store.Get(ordinal)
	if err != nil {
		return transfer.Target{}
	}
	return transfer.Target{Ordinal: ordinal, Digest: c.Digest()}
}

// Has reports whether the checkpoint of an ordinal is stored.
func (s *Service) Has(ordinal uint64) bool { return s.At(ordinal).Ordinal != 0 }

// StoredInitial returns the checkpoint with which this replica has entered a later epoch; zero if it is not stored.
func (s *Service) StoredInitial() transfer.Target {
	if first, d := s.At(s.o.Began), s.forced(); d == nil || first.Digest == d.Change.Survivors.Digest {
		return first
	}
	return transfer.Target{}
}

// Beyond returns the newest checkpoint if it is after an ordinal and the epoch's start, is not known to be wrong, and
// does not begin an epoch. A damaged log may not tell that the epoch has ended, so Beyond reads the checkpoint's head.
func (s *Service) Beyond(ordinal uint64) transfer.Target {
	all := s.store.List()
	if len(all) == 0 {
		return transfer.Target{}
	}
	last := all[len(all)-1].Ordinal
	if last <= max(ordinal, s.o.Began) || s.o.Applier.Trust().Wrong(last) {
		return transfer.Target{}
	}
	c, err := Lease(s.store, s.At(last).Digest)
	if err != nil {
		return transfer.Target{}
	}
	defer c.Lease.Release()
	if c.Due.State.Begins != 0 {
		return transfer.Target{}
	}
	return c.Target
}

func (s *Service) stable() transfer.Target {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keeper.Stable()
}

// Newest returns the newest stable checkpoint if it is stored, and otherwise zero.
func (s *Service) Newest() transfer.Target {
	if t := s.stable(); s.At(t.Ordinal) == t {
		return t
	}
	return transfer.Target{}
}

// forced is the forced reconfiguration that began this epoch, or nil.
func (s *Service) forced() *reconfig.Document {
	return reconfig.Origin(s.o.Changes, s.o.Config.Cluster.Epoch)
}

// Attestation describes a stable checkpoint of this epoch for a backup.
func (s *Service) Attestation(ordinal uint64) (a reconfig.Attestation, ok bool) {
	stable, t := s.stable(), s.At(ordinal)
	if t.Ordinal == 0 || ordinal < s.o.Began || ordinal >= stable.Ordinal && t != stable {
		return a, false
	}
	a = reconfig.Attestation{Ordinal: ordinal, Digest: t.Digest, Form: reconfig.FormOf(s.o.Config.Cluster)}
	if d := s.forced(); d != nil && d.Change.Survivors.Digest == a.Digest {
		a.Form = d.Change.Survivors.Form
	}
	return a, true
}

// ForReaders describes the newest stable checkpoint; zero if there is none. It returns false if that checkpoint cannot
// be read here. It may wait for the disk.
func (s *Service) ForReaders() (c follower.Checkpoint, ok bool) {
	newest := s.stable()
	if newest.Ordinal == 0 {
		return c, true
	}
	if last := s.told.Load(); last != nil && last.Digest == newest.Digest {
		return *last, true
	}
	here := s.store.Find(newest.Digest)
	if here == nil {
		return c, false
	}
	block, err := here.AppendBlock(nil, 0)
	if err != nil {
		return c, false
	}
	told, ok := describe(newest, block)
	if !ok {
		return c, false
	}
	s.told.Store(&told)
	return told, true
}

// describe returns what readers know of a checkpoint with the given first block.
func describe(t transfer.Target, first []byte) (follower.Checkpoint, bool) {
	due, _, err := parseStreamHead(first)
	if err != nil {
		return follower.Checkpoint{}, false
	}
	return follower.Checkpoint{Ordinal: t.Ordinal, Digest: t.Digest, Sum: due.Digest, Records: due.Records,
		Snapshot: hasState(due.Content)}, true
}

// largeState is the size of a checkpoint from which its transfer may need a spool.
const largeState = 8 << 20

// keepRecords holds the records after a stable checkpoint for followers and spools, up to four checkpoint intervals of
// them. The caller holds the lock, or is Open.
func (s *Service) keepRecords(after uint64) {
	limit := 0
	if c := &s.o.Config; c.Cluster.HasReaders() || s.stats.Bytes >= largeState {
		limit = 4 * max(c.Cluster.Limits.CheckpointBytes, c.Node.Queues.WatchBytes)
	}
	s.o.Applier.Records().KeepFrom(after, limit)
}

// Export rewrites the checkpoints of a data directory in the format of release 1.9.0, and returns their number. The
// caller has locked the directory.
func Export(dir string) (int, error) {
	path := filepath.Join(dir, Directory)
	if exists, err := vfs.Exists(path); !exists {
		return 0, err
	}
	return snapshot.Export(snapshot.Options{Dir: path})
}
