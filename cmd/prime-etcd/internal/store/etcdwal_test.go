package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

// walRequests are the entries that a test's WAL can have, by letter.
var walRequests = map[rune]*pb.InternalRaftRequest{
	'p': {Put: &pb.PutRequest{Key: []byte("the key")}},
	't': {Txn: &pb.TxnRequest{Failure: []*pb.RequestOp{
		{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{}}},
	}}},
	'l': {LeaseRevoke: &pb.LeaseRevokeRequest{ID: 1}},
	'u': {AuthUserDelete: &pb.AuthUserDeleteRequest{Name: "user"}},
	'r': {Txn: &pb.TxnRequest{}},
	'c': {Compaction: &pb.CompactionRequest{Revision: 1}},
	'a': {Authenticate: &pb.InternalAuthenticateRequest{Name: "user"}},
	'-': {}, // a new leader's empty entry
}

// writeMember creates a member whose database includes entry 2, and returns the database and the WAL file.
// In entries, '<' steps back one index, and '>' skips one.
func writeMember(t *testing.T, voters int, entries string, commit uint64) (database, log string) {
	t.Helper()
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := filepath.Join(t.TempDir(), "member")
	database = filepath.Join(dir, "snap", "db")
	ok(os.MkdirAll(filepath.Dir(database), 0o700))
	db, err := bbolt.Open(database, 0o600, &bbolt.Options{NoSync: true})
	ok(err)
	ok(db.Update(func(tx *bbolt.Tx) error {
		meta, _ := tx.CreateBucket(schema.Meta.Name())
		members, _ := tx.CreateBucket(schema.Members.Name())
		for i := range voters {
			ok(members.Put([]byte{byte(i)}, []byte(`{}`)))
		}
		ok(members.Put([]byte("learner"), []byte(`{"isLearner":true}`)))
		return meta.Put(schema.MetaConsistentIndexKeyName, binary.BigEndian.AppendUint64(nil, 2))
	}))
	ok(db.Close())
	w, err := wal.Create(zap.NewNop(), filepath.Join(dir, "wal"), nil)
	ok(err)
	var list []*raftpb.Entry
	index := uint64(0)
	for _, letter := range entries {
		if letter == '<' {
			index--
			continue
		}
		index++
		if letter != '>' {
			data, err := proto.Marshal(walRequests[letter])
			ok(err)
			list = append(list, &raftpb.Entry{Index: new(index), Data: data})
		}
	}
	ok(errors.Join(w.Save(&raftpb.HardState{Commit: &commit}, list), w.Close()))
	log = filepath.Join(dir, "wal", "0000000000000000-0000000000000000.wal")
	ok(os.Truncate(log, 4096)) // the rest is preallocated space
	return database, log
}

func TestCheckWALFindsUnappliedWrites(t *testing.T) {
	for name, c := range map[string]struct {
		voters  int
		entries string
		commit  uint64
		want    Unapplied
	}{
		"clean stop":                 {1, "pp", 2, NoWrites},
		"entries without effect":     {1, "pp-rca", 6, NoWrites},
		"put":                        {3, "pp-p", 4, CommittedWrites},
		"transaction":                {3, "ppt-", 3, CommittedWrites},
		"lease":                      {3, "ppl", 3, CommittedWrites},
		"user":                       {3, "ppu", 3, CommittedWrites},
		"commit index not yet saved": {1, "ppp", 2, CommittedWrites},
		"proposal without a quorum":  {3, "pp-p", 3, ProposedWrites},
		"replaced proposals":         {3, "pppp<<-", 3, NoWrites},
		"database older than WAL":    {3, ">>>>-", 5, CommittedWrites},
	} {
		database, _ := writeMember(t, c.voters, c.entries, c.commit)
		if got, err := CheckWAL(database); got != c.want || err != nil {
			t.Errorf("%s: got %v, %v; want %v", name, got, err, c.want)
		}
	}
}

func TestCheckWALByAnyPath(t *testing.T) {
	database, _ := writeMember(t, 1, "ppp", 3)
	link := filepath.Join(t.TempDir(), "link")
	t.Chdir(filepath.Dir(database))
	if err := errors.Join(os.Symlink(database, link), os.Link(database, "copy.db")); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]Unapplied{"db": CommittedWrites, link: CommittedWrites, "copy.db": NoWrites} {
		if got, err := CheckWAL(path); got != want || err != nil {
			t.Errorf("%s: got %v, %v; want %v", path, got, err, want)
		}
	}
}

func TestCheckWALReportsDamage(t *testing.T) {
	database, log := writeMember(t, 1, "ppp", 3)
	whole, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	want := func(changed error, words string) {
		t.Helper()
		if _, err := CheckWAL(database); changed != nil || err == nil || !strings.Contains(err.Error(), words) {
			t.Errorf("got %v, want %q (%v)", err, words, changed)
		}
	}
	torn := whole[:bytes.LastIndex(whole, []byte("the key"))]
	if err := os.WriteFile(log, torn, 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := CheckWAL(database); got != NoWrites || err != nil {
		t.Errorf("a torn last entry: got %v, %v", got, err)
	}
	next := filepath.Join(filepath.Dir(log), "0000000000000001-0000000000000004.wal")
	want(os.WriteFile(next, whole, 0o600), "unexpected EOF")
	want(os.WriteFile(log, whole, 0o600), "does not continue the previous file")
	want(os.WriteFile(log, bytes.Replace(whole, []byte("the key"), []byte("damaged"), 1), 0o600), "crc mismatch")
	want(os.Truncate(log, maxWALFile+1), "larger than 1 GiB")
}
