package node

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

// LogFolder is the folder, in a durable replica's folder, that its log is in.
const LogFolder = datadir.LogDir

// dropFormer removes the logs of earlier epochs: their cores will never be given anything again.
func (n *Node) dropFormer() {
	if err := n.former.close(); err != nil {
		n.log.Warn("cannot close the write-ahead log of the previous epoch", "error", err)
	}
	n.former = nil // it references the previous node
	if n.journal == nil {
		return
	}
	if err := n.dir.RemoveLogsBefore(n.epoch); err != nil {
		n.log.Warn("cannot remove the write-ahead log of an earlier epoch; it is no longer needed", "error", err)
	}
}

// ErrStorage says that a durable replica cannot use its log, and stopped rather than forget what it signed.
var ErrStorage = datadir.ErrStorage

func (n *Node) durable() bool { return n.cfg.Node.Storage.Mode == config.StorageDurable }

// openLog opens the log of a durable replica and completes l.Log. It returns what has to be replayed; nil if the log is
// new.
func (n *Node) openLog(l host.Local, signer *sign.Signer, o Options) (*past, error) {
	dir, mark := n.dir.LogPaths(n.epoch)
	salvages := n.plan.Role == membership.Salvages
	if o.Disk == nil { // the machine's
		if err := n.dir.PlaceLog(n.epoch, n.troubles); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrStorage, err)
		}
	}
	open := file.Open
	if salvages {
		open = file.Remains
	}
	log, err := open(dir, file.Options{
		Owner: n.owner(), MaxBytes: l.Log.MaxBytes, Disk: o.Disk, SegmentBytes: o.SegmentBytes, Prepare: background,
		Mark: mark, Spare: n.former.takeSpare(), Salt: salt(n.shared.Rules().Number),
		Note: func(cut file.Cut) {
			n.log.Warn("truncated an incomplete write at the end of the write-ahead log; no message that depends on it had "+
				"been sent", "file", cut.Path, "offset", cut.Offset, "bytes", cut.Bytes)
		},
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrStorage, err)
	}
	begun, err := n.shared.OpenLog(log, l, n.dir.Begun(n.epoch))
	if errors.Is(err, ErrNoLog) {
		err = fmt.Errorf("%w: it is not in the directory %q, although the replica has run here; "+
			"without it the replica cannot tell which messages it has signed", err, LogFolder)
	}
	start := l.Log.Start
	if err == nil {
		l.Log.StandardFrom, err = n.dir.RecordRule(&n.cfg.Cluster, n.plan, log.Extent().Next)
	}
	replay := host.Past{Log: log, Start: start, Limits: n.shared.Wire(), Complete: signer.Complete, Do: n.jobs.do}
	if begun {
		err = n.checkpoints.CheckLog(l, replay, err)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %w", ErrStorage, err), log.Close())
	}
	n.journal = newJournal(n.monitor.WrapLog(log), log.Spare, log.Check)
	if !begun {
		return nil, nil
	}
	n.log.Info("resuming from the write-ahead log", "log_bytes", log.Extent().Bytes, "from_ordinal", start.Ordinal)
	return &past{timing: l.Timing, part: salvages, say: n.log, Past: replay}, nil
}

// salt is what nobody else knows of a log. Clusters of release 1 have none, so that they can go back to it.
func salt(rules int) uint32 {
	if !feature.SaltedLogs.In(rules) {
		return 0
	}
	var b [4]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint32(b[:]) | 1
}

// background does work on a goroutine of its own.
func background(work func()) { go work() }

// owner is whose log it is: of this replica, of this incarnation, under this configuration.
func (n *Node) owner() [32]byte {
	h, digest := n.keyring.Header(n.self), n.cfg.Cluster.Digest()
	b := append([]byte("prime-log-v1\x00"), n.cfg.Cluster.ID[:]...)
	b = append(append(b, digest[:]...), byte(n.self))
	b = binary.LittleEndian.AppendUint32(b, h.Epoch)
	return sha256.Sum256(binary.LittleEndian.AppendUint32(b, h.Incarnation))
}

// broke ends the replica because its log cannot be used: it signs nothing that it might forget. To its peers it has
// crashed.
func (n *Node) broke(err error) {
	whole := fmt.Errorf("%w: %w", ErrStorage, err)
	why := whole.Error()
	if !n.crash.CompareAndSwap(nil, &why) {
		return
	}
	n.unusable.Store(&whole)
	n.loop.submits.close()
	n.log.Error("the write-ahead log cannot be used, so this replica is stopping rather than lose track of what it "+
		"signs; the other replicas continue without it. "+remedy(err), "error", err)
	go n.CloseNow()
}

// remedy is what people can do about it.
func remedy(err error) string {
	if errors.Is(err, storage.ErrFull) {
		return "Free up disk space, or raise storage.max_bytes in node.toml, then restart the replica"
	}
	if errors.Is(err, file.ErrGone) {
		return "If the data directory was only moved, move it back. Otherwise restore its configuration and replica.key. " +
			"Then restart the replica"
	}
	return "Fix the cause and restart the replica; it resumes if the write-ahead log is intact"
}

// storage is what Status says of the log.
func (n *Node) storage() Storage {
	s := Storage{Mode: string(n.mode)}
	switch {
	case n.durable() && !n.Silent():
		s.LogBytes, s.MaxBytes, s.Start = n.journal.size(), int64(n.cfg.Node.Storage.MaxBytes), n.loop.started.Load()
	case n.mode == config.StorageDurable:
		s.Without = "none until it has a new session key"
	case n.cfg.Cluster.Reset != config.ResetForbidden:
		s.Without = "none; after a restart it waits for a cluster reset"
	case feature.KeyRotation.In(n.cfg.Cluster.Rules):
		s.Without = `none; before restarting it, set storage.mode = "durable" in node.toml`
	default:
		s.Without = "none, so it cannot be restarted"
	}
	return s
}
