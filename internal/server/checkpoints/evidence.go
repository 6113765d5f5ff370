package checkpoints

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// A replica copies the first disputed checkpoint of an incident out of its store, which would soon replace it. That
// state may be the only correct one, and it shows the developer where the states differ.

// evidenceWriting is the name of an incomplete copy. It matches evidencePattern.
const (
	evidencePattern = "disputed-*"
	evidenceWriting = "disputed-copy.tmp"
)

// evidenceReserve is the disk space that a copy leaves for the write-ahead log, besides that for another checkpoint.
const evidenceReserve = 64 << 20

// EvidencePath returns the path of the copy of a disputed checkpoint.
func (s *Service) EvidencePath(ordinal uint64) string {
	return filepath.Join(s.o.Config.Dir, fmt.Sprintf("disputed-%d.ckpt", ordinal))
}

// NoteTrust has the writer store the Trust and copy its evidence. It does not wait.
func (s *Service) NoteTrust() { chans.Wake(s.pruning) }

// keepEvidence copies the checkpoint that the Trust names, unless that was tried before. It waits for the
// disk. A failure does not keep the replica from healing.
func (s *Service) keepEvidence() {
	s.copying.Lock()
	defer s.copying.Unlock()
	t := s.o.Applier.Trust().Evidence()
	if !s.durable() || t == s.copied {
		return
	}
	c := s.store.Lease(t.Digest)
	if c == nil {
		return
	}
	defer c.Release()
	path, m := s.EvidencePath(t.Ordinal), c.Manifest()
	s.copied = t
	if kept, _ := vfs.Exists(path); kept {
		return
	}
	if err := s.copyEvidence(c, path); errors.Is(err, errAbandoned) {
		return // the next start copies it
	} else if err != nil {
		s.o.Log.Error("cannot keep a copy of the disputed checkpoint; copy the directory by hand before the "+
			"checkpoint is replaced", "directory", filepath.Join(s.o.Config.Dir, Directory),
			"ordinal", t.Ordinal, "error", err)
		return
	}
	offset, size := snapshot.ApplicationExtent(&m)
	s.o.Log.Warn("kept a copy of the disputed checkpoint; it contains the application's data", "ordinal", t.Ordinal,
		"file", path, "snapshot_offset", offset, "snapshot_bytes", size)
}

// copyEvidence writes the copy durably, and then removes that of an earlier incident.
func (s *Service) copyEvidence(c *snapshot.Checkpoint, path string) error {
	dir, needed := s.o.Config.Dir, c.Manifest().TotalBytes+s.store.Unshared()+evidenceReserve
	if space, err := vfs.Space(dir); err == nil && space.Free < needed {
		return errors.New("the disk would have no space left for the next checkpoint")
	}
	temporary := filepath.Join(dir, evidenceWriting)
	f, err := vfs.OpenWith(temporary, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	err = c.CopyFile(func(b []byte) error {
		if s.ctx.Err() != nil { // a large copy must not use up the deadline of a shutdown
			return errAbandoned
		}
		_, err := f.Write(b)
		return err
	})
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = vfs.Rename(temporary, path)
	}
	if err == nil {
		err = fsutil.SyncFolder(dir)
	}
	if err != nil {
		_ = vfs.Remove(temporary) // otherwise the next copy replaces it
		return err
	}
	older, _ := vfs.Match(dir, evidencePattern) // otherwise the next copy removes them
	for _, other := range older {
		if other != path {
			_ = vfs.Remove(other)
		}
	}
	return nil
}
