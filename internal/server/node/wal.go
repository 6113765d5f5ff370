package node

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/server/logwriter"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/storage/file"
)

// LogFolder is the subdirectory that has the write-ahead log of the first epoch.
const LogFolder = datadir.LogDir

// ErrNoLog means that a replica has run in its data directory, and that its write-ahead log is missing.
const ErrNoLog = host.ErrNoLog

func (n *Node) durable() bool { return n.cfg.Node.Storage.Mode == config.StorageDurable }

// openLog opens the write-ahead log, and completes local.Log and past. The result is nil if the log is new.
func (n *Node) openLog(o *Options, local host.Local, past host.Past) (*host.Past, error) {
	epoch, log, open := n.cfg.Cluster.Epoch, n.log, file.Open
	if o.Disk == nil {
		if err := n.dir.PlaceLog(epoch, n.troubles); err != nil {
			return nil, err
		}
	}
	if n.plan.Role == membership.Salvages {
		open = file.Remains
	}
	dir, end := n.dir.LogPaths(epoch)
	opened, err := open(dir, file.Options{
		Owner: n.logOwner(), MaxBytes: local.Log.Ceiling, Disk: o.Disk, Mark: end,
		SegmentBytes: cmp.Or(o.SegmentBytes, vfs.SegmentBytes(dir, local.Log.SegmentBytes())),
		Spare:        o.SpareSegment, Salt: newSalt(),
		Prepare: func(work func()) { go work() }, // Close waits for it
		Note: func(cut file.Cut) {
			log.Warn("truncated an incomplete write at the end of the write-ahead log; no message that depends on it had "+
				"been sent", "file", cut.Path, "offset", cut.Offset, "bytes", cut.Bytes)
		},
	})
	if err != nil {
		return nil, err
	}
	n.wal = opened
	replay, err := n.shared.OpenLog(n.wal, local, n.dir.Begun(epoch))
	if errors.Is(err, ErrNoLog) {
		err = fmt.Errorf("%w: it is not in the directory %q, although the replica has run here; "+
			"without it the replica cannot tell which messages it has signed", err, LogFolder)
	}
	if err == nil {
		local.Log.StandardFrom, err = n.dir.RecordRule(&n.cfg.Cluster, n.plan, n.wal.Extent().Next)
	}
	if past.Log, past.Start, past.Limits = n.wal, local.Log.Start, n.shared.Wire(); replay {
		err = n.checkpoints.CheckLog(local, past, err)
	}
	if n.writer = logwriter.New(n.monitor.WrapLog(n.wal)); err != nil || !replay {
		return nil, err
	}
	log.Info("resuming from the write-ahead log", "log_bytes", n.writer.Size(), "from_ordinal", past.Start.Ordinal)
	return &past, nil
}

// newSalt returns the secret of a new log's checksums.
func newSalt() uint32 {
	var b [4]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint32(b[:]) | 1
}

// logOwner binds a log to this replica, its incarnation and the configuration.
func (n *Node) logOwner() [32]byte {
	h, digest := n.keyring.Header(n.self), n.cfg.Cluster.Digest()
	b := append([]byte("prime-log-v1\x00"), n.cfg.Cluster.ID[:]...)
	b = append(append(b, digest[:]...), byte(n.self))
	b = binary.LittleEndian.AppendUint32(b, h.Epoch)
	return sha256.Sum256(binary.LittleEndian.AppendUint32(b, h.Incarnation))
}

// HasLog reports whether the node has a write-ahead log.
func (n *Node) HasLog() bool { return n.wal != nil }

// TakeSpareSegment returns the path of a preallocated segment, with which the next epoch's log can begin without delay;
// empty if there is none. Call it between Wait and CloseLog.
func (n *Node) TakeSpareSegment() string {
	if n.wal == nil {
		return ""
	}
	return n.wal.Spare()
}

// CloseLog closes the write-ahead log, if there is one. Call it after Wait.
func (n *Node) CloseLog() error {
	if n.wal == nil {
		return nil
	}
	return n.wal.Close()
}

// storage returns Status.Storage.
func (n *Node) storage() Storage {
	s := Storage{Mode: string(n.mode)}
	switch {
	case n.durable() && !n.Silent():
		s.LogBytes, s.MaxBytes, s.Start = n.writer.Size(), int64(n.cfg.Node.Storage.MaxBytes), n.loop.published.replay.Load()
	case n.mode == config.StorageDurable:
		s.Without = "none until it has a new session key"
	case feature.Rejoining.In(n.cfg.Cluster.Rules):
		s.Without = "none; after a restart it needs a new session key from a quorum of its peers"
	case n.cfg.Cluster.Reset != config.ResetForbidden:
		s.Without = "none; after a restart it waits for a cluster reset"
	case feature.KeyRotation.In(n.cfg.Cluster.Rules):
		s.Without = `none; before restarting it, set storage.mode = "durable" in node.toml`
	default:
		s.Without = "none, so it cannot be restarted"
	}
	return s
}
