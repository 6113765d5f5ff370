package store

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"runtime/debug"
	"slices"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	etcdtxn "go.etcd.io/etcd/server/v3/etcdserver/txn"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// maxWALFile bounds the memory for one record of etcd's write-ahead log (WAL). etcd starts a new file after 64 MB.
const maxWALFile = 1 << 30

// Unapplied says which writes an etcd member has in its WAL, but not in its database.
type Unapplied int

// The results of CheckWAL.
const (
	NoWrites        Unapplied = iota
	ProposedWrites            // only the other members know whether they were committed
	CommittedWrites           // clients may have seen them
)

// CheckWAL compares a member's database, member/snap/db, with member/wal. Any other file has no WAL to compare with.
func CheckWAL(database string) (_ Unapplied, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer asError(&err, "the member's files are damaged")
	files, err := walFiles(database)
	if len(files) == 0 {
		return NoWrites, err
	}
	applied, voters, err := memberState(database)
	if err != nil {
		return NoWrites, err
	}
	scan := walScan{applied: applied, last: applied}
	for i, file := range files {
		err := scan.readFile(file)
		tornTail := errors.Is(err, io.ErrUnexpectedEOF) && i == len(files)-1 // normal after a crash
		if err != nil && !tornTail {
			return NoWrites, fmt.Errorf("%s: %s", file, fsutil.Reason(err))
		}
	}
	switch {
	case scan.firstWrite == 0:
		return NoWrites, nil
	case scan.firstWrite <= scan.commit:
		return CommittedWrites, nil
	case voters <= 1: // a sole voter commits an entry by storing it, and saves the commit index only later
		return CommittedWrites, nil
	}
	return ProposedWrites, nil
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
		snap := filepath.Dir(path)
		if filepath.Base(path) != "db" || filepath.Base(snap) != "snap" {
			continue
		}
		dir := filepath.Join(filepath.Dir(snap), "wal")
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

// memberState returns the index of the last WAL entry that a database includes, and the number of voting members.
func memberState(database string) (applied uint64, voters int, err error) {
	db, err := openDatabase(database)
	if err != nil {
		return 0, 0, err
	}
	defer db.Close()
	err = db.View(func(tx *bbolt.Tx) error {
		if meta := tx.Bucket(schema.Meta.Name()); meta != nil {
			if index := meta.Get(schema.MetaConsistentIndexKeyName); len(index) == 8 {
				applied = binary.BigEndian.Uint64(index)
			}
		}
		members := tx.Bucket(schema.Members.Name())
		if members == nil {
			return nil
		}
		return members.ForEach(func(_, value []byte) error {
			var member struct{ IsLearner bool }
			if json.Unmarshal(value, &member) == nil && !member.IsLearner {
				voters++
			}
			return nil
		})
	})
	return applied, voters, err
}

// walScan finds the first write that the database lacks. Unlike wal.ReadAll, it holds one record at a time.
type walScan struct {
	applied    uint64 // the database's consistent index
	last       uint64 // index of the newest entry, or applied if that is higher
	commit     uint64
	firstWrite uint64 // 0 if there is none
	crc        uint32 // of the files read so far
}

type walFile struct{ vfs.File }

func (f walFile) FileInfo() (fs.FileInfo, error) { return f.Stat() }

func (s *walScan) readFile(path string) error {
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
			s.crc = decoder.LastCRC()
			return nil
		} else if err != nil {
			return err
		}
		switch record.GetType() {
		case wal.CrcType:
			if s.crc != 0 && record.GetCrc() != s.crc {
				return errors.New("does not continue the previous file")
			}
			decoder.UpdateCRC(record.GetCrc())
		case wal.StateType:
			s.commit = wal.MustUnmarshalState(record.Data).GetCommit()
		case wal.EntryType:
			s.addEntry(wal.MustUnmarshalEntry(record.Data))
		case wal.SnapshotType: // a snapshot from the leader stands for entries that the WAL never had
			var snapshot walpb.Snapshot
			if err := proto.Unmarshal(record.Data, &snapshot); err != nil {
				return err
			}
			s.skipTo(snapshot.GetIndex())
		}
	}
}

// skipTo counts missing entries up to an index as writes.
func (s *walScan) skipTo(index uint64) {
	if s.firstWrite == 0 && index > s.last {
		s.firstWrite = s.last + 1
	}
}

func (s *walScan) addEntry(e *raftpb.Entry) {
	index := e.GetIndex()
	if index <= s.firstWrite { // a new leader has replaced the entries from here on
		s.firstWrite = 0
	}
	s.skipTo(max(index, 1) - 1)
	s.last = max(index, s.applied)
	if s.firstWrite == 0 && index > s.applied && isWrite(e) {
		s.firstWrite = index
	}
}

// isWrite reports whether an entry can change keys, leases, users or roles.
func isWrite(e *raftpb.Entry) bool {
	var r pb.InternalRaftRequest
	if e.GetType() != raftpb.EntryNormal || proto.Unmarshal(e.Data, &r) != nil { // the latter is a request of API v2
		return false
	}
	return r.Put != nil || r.DeleteRange != nil || r.Txn != nil && !etcdtxn.IsTxnReadonly(r.Txn) ||
		r.LeaseGrant != nil || r.LeaseRevoke != nil || r.AuthEnable != nil || r.AuthDisable != nil ||
		r.AuthUserAdd != nil || r.AuthUserDelete != nil || r.AuthUserChangePassword != nil ||
		r.AuthUserGrantRole != nil || r.AuthUserRevokeRole != nil || r.AuthRoleAdd != nil || r.AuthRoleDelete != nil ||
		r.AuthRoleGrantPermission != nil || r.AuthRoleRevokePermission != nil
}
