package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/etcdserver/apply"
	etcdtxn "go.etcd.io/etcd/server/v3/etcdserver/txn"
	"go.etcd.io/etcd/server/v3/lease"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// maxWALFile bounds the memory for one record of etcd's write-ahead log (WAL), and for the entries to be replayed. etcd
// starts a new file after 64 MB.
const maxWALFile = 1 << 30

// WAL is what an etcd member has in its write-ahead log, but not in its database, as after a crash.
type WAL struct {
	database string // the file that the entries continue
	report   string // a line about the files that were used
	applied  uint64 // its consistent index
	last     uint64 // index of the newest entry, or applied if that is higher
	commit   uint64
	gap      bool // entries after applied are missing
	v2       bool // an entry names a key of API v2
	entries  []walEntry
	bytes    int    // of all that were added to entries
	crc      uint32 // of the files read so far
}

type walEntry struct {
	index   uint64
	request *pb.InternalRaftRequest
}

// ReadWAL reads the member/wal that belongs to a member/snap/db. Any other file has an empty WAL.
func ReadWAL(database string) (_ *WAL, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer asError(&err, "the member's files are damaged")
	w := &WAL{database: database}
	files, err := walFiles(database)
	if len(files) == 0 {
		if isMemberDatabase(database) {
			w.report = "found no member/wal; if etcd crashed, the database may lack its newest writes\n"
		}
		return w, err
	}
	if !isEmptyMember(database) {
		if w.applied, err = consistentIndex(database); err != nil {
			return nil, err
		}
	}
	w.last = w.applied
	for i, file := range files {
		err := w.readFile(file)
		tornTail := errors.Is(err, io.ErrUnexpectedEOF) && i == len(files)-1 // normal after a crash
		if err != nil && !tornTail {
			return nil, fmt.Errorf("%s: %s", file, fsutil.Reason(err))
		}
	}
	if w.gap {
		return nil, fmt.Errorf("it lacks entries that follow the database's last one, %d", w.applied)
	}
	if w.v2 || snapshotsHaveV2Keys(filepath.Join(files[0], "..", "..", "snap")) {
		w.report += "left out the keys of etcd's API v2, which prime-etcd does not serve\n"
	}
	return w, nil
}

// v2Keys is the directory of clients' keys in the tree of API v2.
const v2Keys = "/1/"

// snapshotsHaveV2Keys looks into Raft's snapshots, which have that tree as JSON.
func snapshotsHaveV2Keys(snapDir string) bool {
	entries, _ := vfs.ReadDir(snapDir)
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		if filepath.Ext(e.Name()) != ".snap" {
			return false
		}
		tree, err := vfs.ReadFile(filepath.Join(snapDir, e.Name()))
		return vfs.IsTooLarge(err) || bytes.Contains(tree, []byte(`"Path":"`+v2Keys))
	})
}

// Replay returns a database with all writes of the WAL, and a report for Imported.Repairs. It changes only a copy,
// which it creates in dir.
//
// It includes the writes that are not marked as committed. Their clients may have been answered, because etcd saves
// that mark late, and Raft commits them when it elects this member.
func (w *WAL) Replay(dir string) (database, report string, err error) {
	if !slices.ContainsFunc(w.entries, func(e walEntry) bool { return isWrite(e.request) }) {
		return w.database, w.report, nil
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer asError(&err, "etcd's store has failed")
	config := backend.DefaultBackendConfig(quiet)
	config.Path, config.MmapSize, config.UnsafeNoFsync = filepath.Join(dir, "snap", "db"), 0, true
	config.BatchInterval = math.MaxInt64 // a commit in the background would end the process if the disk is full
	if err := copyFile(w.database, config.Path); err != nil {
		return "", "", err
	}
	b, cluster := backend.New(config), membership.NewCluster(quiet)
	leases := lease.NewLessor(quiet, b, cluster, lease.LessorConfig{MinLeaseTTL: leastTTL})
	kv := mvcc.NewStore(quiet, b, leases, mvcc.StoreConfig{})
	_, _, applier := newApplier(b, kv, leases)
	var r repairs
	for _, e := range w.entries {
		request := &apply.InternalRaftRequestWrapper{InternalRaftRequest: e.request, SkipRangeExecution: e.request.Txn != nil}
		switch err := applier.Apply(request, membership.ApplyBoth).Err; {
		case !isWrite(e.request):
		case err != nil:
			r.add("skipped writes of the write-ahead log that etcd rejects", "entry %d: %v", e.index, err)
		case e.index > w.commit:
			r.add("replayed writes of the write-ahead log that were not yet marked as committed", "entry %d", e.index)
		default:
			r.add("replayed committed writes of the write-ahead log", "entry %d", e.index)
		}
	}
	// These are not deferred, because a panic leaves locks held.
	leases.Stop()
	err = kv.Close()
	b.ForceCommit()
	return config.Path, w.report + r.String(), errors.Join(err, b.Close())
}

func copyFile(from, to string) error {
	source, err := fsutil.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	if err := vfs.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	target, err := vfs.OpenWith(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Close())
}

// isMemberDatabase reports whether a path is that of the database in an etcd data directory.
func isMemberDatabase(path string) bool {
	return filepath.Base(path) == "db" && filepath.Base(filepath.Dir(path)) == "snap"
}

// isEmptyMember reports whether a member's database has no bytes. etcd then rebuilds it from the WAL.
func isEmptyMember(path string) bool {
	info, err := vfs.Stat(path)
	return err == nil && info.Size() == 0 && isMemberDatabase(path)
}

// walFiles lists the WAL that belongs to a database, oldest file first.
func walFiles(database string) (files []string, err error) {
	given, err := filepath.Abs(database)
	if err != nil {
		return nil, err
	}
	resolved, err := filepath.EvalSymlinks(given)
	if err != nil {
		return nil, err
	}
	for _, path := range []string{given, resolved} {
		if !isMemberDatabase(path) {
			continue
		}
		dir := filepath.Join(path, "..", "..", "wal")
		entries, err := vfs.ReadDir(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		for _, e := range entries {
			if filepath.Ext(e.Name()) == ".wal" {
				files = append(files, filepath.Join(dir, e.Name()))
			}
		}
		slices.Sort(files)
		return files, err
	}
	return nil, nil
}

// consistentIndex returns the index of the last WAL entry that a database includes.
func consistentIndex(database string) (applied uint64, err error) {
	db, err := openDatabase(database)
	if err != nil {
		return 0, err
	}
	defer db.Close()
	err = db.View(func(tx *bbolt.Tx) error {
		if meta := tx.Bucket(schema.Meta.Name()); meta != nil {
			if index := meta.Get(schema.MetaConsistentIndexKeyName); len(index) == 8 {
				applied = binary.BigEndian.Uint64(index)
			}
		}
		return nil
	})
	return applied, err
}

type walFile struct{ vfs.File }

func (f walFile) FileInfo() (fs.FileInfo, error) { return f.Stat() }

func (w *WAL) readFile(path string) error {
	file, err := fsutil.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if info.Size() > maxWALFile {
		return errors.New("larger than 1 GiB")
	}
	decoder := wal.NewDecoder(walFile{file})
	for record := new(walpb.Record); ; {
		err := decoder.Decode(record)
		if errors.Is(err, io.EOF) {
			w.crc = decoder.LastCRC()
			return nil
		} else if err != nil {
			return err
		}
		switch record.GetType() {
		case wal.CrcType:
			if w.crc != 0 && record.GetCrc() != w.crc {
				return errors.New("does not continue the previous file")
			}
			decoder.UpdateCRC(record.GetCrc())
		case wal.StateType:
			w.commit = wal.MustUnmarshalState(record.Data).GetCommit()
		case wal.EntryType:
			if err := w.addEntry(wal.MustUnmarshalEntry(record.Data)); err != nil {
				return err
			}
		case wal.SnapshotType: // a snapshot from the leader stands for entries that the WAL never had
			var snapshot walpb.Snapshot
			if err := proto.Unmarshal(record.Data, &snapshot); err != nil {
				return err
			}
			w.addSnapshot(filepath.Join(path, "..", "..", "snap"), snapshot.GetIndex())
		}
	}
}

// addSnapshot switches to a database that the leader has sent, if etcd stopped before it could do that.
func (w *WAL) addSnapshot(snapDir string, index uint64) {
	received := filepath.Join(snapDir, fmt.Sprintf("%016x.snap.db", index))
	if _, err := vfs.Stat(received); err == nil && index > w.applied {
		w.database, w.applied, w.last, w.gap, w.entries = received, index, index, false, nil
		w.report = "used " + received + ", which the member had received from its leader\n"
	}
	w.gap = w.gap || index > w.last || index > 0 && isEmptyMember(w.database) // a restore leaves no entries of its keys
}

func (w *WAL) addEntry(e *raftpb.Entry) error {
	index := e.GetIndex()
	for len(w.entries) > 0 && w.entries[len(w.entries)-1].index >= index { // a new leader has replaced them
		w.entries = w.entries[:len(w.entries)-1]
	}
	w.gap, w.last = w.gap || index > w.last+1, max(index, w.applied)
	if !w.v2 && bytes.Contains(e.Data, []byte(v2Keys)) { // the path of such a request is not a valid v3 message
		w.v2 = proto.Unmarshal(e.Data, new(pb.InternalRaftRequest)) != nil
	}
	if index <= w.applied || e.GetType() != raftpb.EntryNormal {
		return nil
	}
	r := new(pb.InternalRaftRequest)
	if err := proto.Unmarshal(e.Data, r); err != nil && strings.Contains(err.Error(), "UTF-8") {
		return fmt.Errorf("entry %d: %w", index, err)
	} else if err != nil || !isWrite(r) && r.Compaction == nil && r.Alarm == nil { // err: a request of API v2
		return nil
	}
	if w.bytes += len(e.Data); w.bytes > maxWALFile {
		return errors.New("more than 1 GiB of writes are not in the database")
	}
	w.entries = append(w.entries, walEntry{index, r})
	return nil
}

// isWrite reports whether a request can change keys, leases, users or roles.
func isWrite(r *pb.InternalRaftRequest) bool {
	return r.Put != nil || r.DeleteRange != nil || r.Txn != nil && !etcdtxn.IsTxnReadonly(r.Txn) ||
		r.LeaseGrant != nil || r.LeaseRevoke != nil || r.AuthEnable != nil || r.AuthDisable != nil ||
		r.AuthUserAdd != nil || r.AuthUserDelete != nil || r.AuthUserChangePassword != nil ||
		r.AuthUserGrantRole != nil || r.AuthUserRevokeRole != nil || r.AuthRoleAdd != nil || r.AuthRoleDelete != nil ||
		r.AuthRoleGrantPermission != nil || r.AuthRoleRevokePermission != nil
}
