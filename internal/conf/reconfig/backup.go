package reconfig

import (
	"crypto/ed25519"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"time"

	"github.com/primebft/prime/config"
)

// What replicas sign for a backup, and operators to let a new cluster begin with one (docs/adr/0051-backups.md).

const domainBackup = "prime-backup-v1\x00"

// Attestation is a replica's word that a checkpoint is stable in an epoch of its cluster. That of f+1 replicas proves
// a backup.
type Attestation struct {
	Ordinal uint64
	Digest  [32]byte
	Form    Form // that of the epoch, but for the checkpoint with which survivors have begun it
}

func (a Attestation) statement(c config.Cluster) []byte {
	digest := c.Digest()
	b := binary.LittleEndian.AppendUint32(append([]byte(domainBackup), c.ID[:]...), c.Epoch)
	b = binary.LittleEndian.AppendUint64(append(b, digest[:]...), a.Ordinal)
	return a.Form.append(append(b, a.Digest[:]...))
}

// Sign is the signature of a replica of an epoch.
func (a Attestation) Sign(key ed25519.PrivateKey, c config.Cluster) []byte {
	return ed25519.Sign(key, a.statement(c))
}

// Signed reports whether a signature is that of a replica of an epoch, by its id.
func (a Attestation) Signed(c config.Cluster, replica int, signature []byte) bool {
	r, ok := c.Replica(replica)
	return ok && ed25519.Verify(r.PublicKey, a.statement(c), signature)
}

// Backup says of which other cluster the checkpoint is that a change names, and from when.
type Backup struct {
	Cluster [32]byte
	Time    time.Time // ordered time of the checkpoint's ordinal
}

// backupText is Backup as documents have it.
type backupText struct {
	Cluster string    `json:"cluster"`
	Time    time.Time `json:"time"`
}

func (b *Backup) text() *backupText {
	if b == nil {
		return nil
	}
	return &backupText{hex.EncodeToString(b.Cluster[:]), b.Time.UTC()}
}

func (t *backupText) read() (*Backup, error) {
	if t == nil {
		return nil, nil
	}
	cluster, err := unhex("survivors.backup.cluster", t.Cluster, 32)
	if err != nil {
		return nil, err
	}
	return &Backup{[32]byte(cluster), t.Time.UTC()}, nil
}

// check finds what can be wrong whatever the cluster.
func (b *Backup) check(c *Change) error {
	switch {
	case b == nil:
	case !time.Unix(0, b.Time.UnixNano()).Equal(b.Time):
		return fault("survivors.backup.time", "create the change again", "%.40s is not a valid time", b.Time)
	case b.Cluster == c.Cluster:
		return fault("survivors.backup.cluster", "create a new cluster with prime init, or with prime keygen and prime join",
			"the backup is of this same cluster, which may have advanced since")
	}
	return nil
}

// statement appends what operators sign of it.
func (b *Backup) statement(to []byte) []byte {
	if b == nil {
		return to
	}
	to = append(append(to, "backup\x00"...), b.Cluster[:]...)
	return binary.LittleEndian.AppendUint64(to, uint64(b.Time.UnixNano()))
}

// Restored is the backup with which a cluster began, for people and scripts.
type Restored struct {
	Time    time.Time `json:"time"`       // ordered time of Ordinal: the state is that of this moment
	Ordinal uint64    `json:"ordinal"`    // the last one that the backup has
	Epoch   uint32    `json:"epoch"`      // in which the backup was taken
	Cluster string    `json:"cluster_id"` // of which it was taken, in hex
}

// Restored is the backup with which the change lets a cluster begin; nil if it is another change.
func (d *Document) Restored() *Restored {
	s := d.Change.Survivors
	if s == nil || s.Backup == nil {
		return nil
	}
	return &Restored{s.Backup.Time, s.Ordinal, d.Change.Epoch - 1, hex.EncodeToString(s.Backup.Cluster[:])}
}

// Restored is the backup with which the cluster began; nil if there was none, or the replica has joined later.
func (c *Chain) Restored() *Restored {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.gone.Before > 0 || len(c.begun) == 0 {
		return c.gone.Restored
	}
	return c.begun[0].restored()
}

// CheckRestores says why the change cannot let a new cluster, with these operators, begin with a backup. Whether they
// have signed it, CheckSigned says.
func (d *Document) CheckRestores(made config.Cluster, operators Operators) error {
	c := &d.Change
	stranger := func(r config.Replica) bool { return !isMember(c.Next, r) }
	switch {
	case d.Restored() == nil:
		return fault("survivors.backup", "pass the file that prime restore wrote", "this change names no backup")
	case c.Cluster != made.ID:
		return fault("cluster", "submit it to the cluster that it was created for",
			"the backup is to be restored in cluster %x, but this is cluster %x", c.Cluster[:8], made.ID[:8])
	case c.Next.Survivors != c.Survivors.Digest:
		return fault("next.survivors", "create the change again", "it differs from the checkpoint that the change names")
	case len(c.Next.Replicas) != len(made.Replicas) || slices.ContainsFunc(made.Replicas, stranger):
		return fault("next.replica", "create the change again", "the replicas differ from those of the new cluster")
	case !slices.Equal(c.Operators.Encode(), operators.Encode()):
		return fault("operators", "make sure that all data directories have the same "+OperatorsFile,
			"the operators differ from those of the new cluster")
	}
	return nil
}
