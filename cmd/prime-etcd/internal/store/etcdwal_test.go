package store

import (
	"bytes"
	"cmp"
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
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

// walRequests are the entries that a test's WAL can have, by letter.
var walRequests = map[rune]*pb.InternalRaftRequest{
	'p': {Put: &pb.PutRequest{Key: []byte("the key")}},
	'n': {Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE}},
	't': {Txn: &pb.TxnRequest{Success: []*pb.RequestOp{
		{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("k")}}},
	}}},
	'l': {LeaseRevoke: &pb.LeaseRevokeRequest{ID: 1}},
	'u': {AuthUserDelete: &pb.AuthUserDeleteRequest{Name: "user"}},
	'r': {Txn: &pb.TxnRequest{}},
	'c': {Compaction: &pb.CompactionRequest{Revision: 1}},
	'a': {Authenticate: &pb.InternalAuthenticateRequest{Name: "user"}},
	'-': {}, // a new leader's empty entry
}

// v2Put is the start of a request of API v2: its ID, method, path and value.
const v2Put = "\x08\x01\x12\x03PUT\x1a\x06/1/key\x22\x01v"

// writeMember creates a member whose database includes entry 2, and returns the database and the WAL file.
// In entries, '<' steps back one index, '>' skips one, 's' records a snapshot, and '2' is v2Put.
func writeMember(t *testing.T, entries string, commit uint64) (database, log string) {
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
		return meta.Put(schema.MetaConsistentIndexKeyName, binary.BigEndian.AppendUint64(nil, 2))
	}))
	ok(db.Close())
	w, err := wal.Create(zap.NewNop(), filepath.Join(dir, "wal"), nil)
	ok(err)
	index := uint64(0)
	for _, letter := range entries {
		switch letter {
		case '<':
			index--
		case '>':
			index++
		case 's':
			ok(w.SaveSnapshot(&walpb.Snapshot{Index: new(index), Term: new(uint64(1)), ConfState: &raftpb.ConfState{}}))
		default:
			index++
			data, err := proto.Marshal(walRequests[letter])
			ok(err)
			if letter == '2' {
				data = []byte(v2Put)
			}
			ok(w.Save(&raftpb.HardState{Commit: &commit}, []*raftpb.Entry{{Index: new(index), Data: data}}))
		}
	}
	ok(w.Close())
	log = filepath.Join(dir, "wal", "0000000000000000-0000000000000000.wal")
	ok(os.Truncate(log, 4096)) // the rest is preallocated space
	return database, log
}

// importMember returns the report of a replay, and the revision that it reaches.
func importMember(t *testing.T, database string) (report string, revision int64) {
	t.Helper()
	w, err := ReadWAL(database)
	if err != nil {
		return err.Error(), 0
	}
	file, report, err := w.Replay(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	got, err := newGroup(t, 1).importFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return report, got.Revision
}

func TestReplayOfWAL(t *testing.T) {
	for name, c := range map[string]struct {
		entries  string
		commit   uint64
		revision int64
		report   string
	}{
		"clean stop":              {"pp", 2, 1, ""},
		"entries without effect":  {"pp-rca", 6, 1, ""},
		"puts":                    {"pp-pp", 5, 3, "committed writes of the write-ahead log: 2 (first: entry 4)"},
		"transaction":             {"ppt-", 3, 2, "committed writes"},
		"rejected writes":         {"pplu", 4, 1, "rejects: 2 (first: entry 3: lease not found)"},
		"no commit mark":          {"pppp", 3, 3, "not yet marked as committed: 1 (first: entry 4)"},
		"replaced proposals":      {"ppppp<<-", 4, 2, "log: 1 (first: entry 3)"},
		"alarm":                   {"ppnp", 4, 1, "no space"},
		"key of API v2":           {"2pp", 3, 2, "API v2"},
		"database older than WAL": {">>>>-", 5, 0, "lacks entries"},
		"snapshot that is lost":   {"ppp>>sp", 6, 0, "lacks entries"},
	} {
		database, _ := writeMember(t, c.entries, c.commit)
		before, _ := os.ReadFile(database)
		report, revision := importMember(t, database)
		after, _ := os.ReadFile(database)
		if revision != c.revision || !strings.Contains(report, c.report) || c.report == "" && report != "" ||
			!bytes.Equal(before, after) {
			t.Errorf("%s: revision %d and %q; want %d and %q, and an unchanged file", name, revision, report, c.revision,
				c.report)
		}
	}
}

// The member stopped after it had received its leader's database, and before it had renamed that file.
func TestReplayFromReceivedSnapshot(t *testing.T) {
	database, _ := writeMember(t, "ppp>>sp", 6)
	leader := newGroup(t, 0)
	leader.fill(10, 1)
	if err := leader.front.Export(filepath.Join(filepath.Dir(database), "0000000000000005.snap.db")); err != nil {
		t.Fatal(err)
	}
	if report, revision := importMember(t, database); revision != 12 || !strings.Contains(report, "5.snap.db") {
		t.Errorf("revision %d: %s", revision, report)
	}
}

// etcd rebuilds a database without bytes from the log, unless a snapshot stands for a part of that.
func TestReplayIntoEmptyFile(t *testing.T) {
	for entries, want := range map[string]int64{"-ppt": 4, "-spt": 0} {
		database, _ := writeMember(t, entries, 4)
		if err := cmp.Or(os.Truncate(database, 0), CheckHeader(database)); err != nil {
			t.Fatal(err)
		}
		if report, revision := importMember(t, database); revision != want {
			t.Errorf("%s: revision %d, want %d: %s", entries, revision, want, report)
		}
	}
}

func TestKeysOfV2InSnapshotAreReported(t *testing.T) {
	for tree, want := range map[string]bool{`{"Path":"/0/members"},{"Path":"/1"}`: false, `{"Path":"/1/key"}`: true} {
		database, _ := writeMember(t, "pp", 2)
		if err := os.WriteFile(filepath.Join(filepath.Dir(database), "1-1.snap"), []byte(tree), 0o600); err != nil {
			t.Fatal(err)
		}
		if report, _ := importMember(t, database); strings.Contains(report, "API v2") != want {
			t.Errorf("%s: %q", tree, report)
		}
	}
}

func TestReadWALByAnyPath(t *testing.T) {
	database, _ := writeMember(t, "ppp", 3)
	link := filepath.Join(t.TempDir(), "link")
	t.Chdir(filepath.Dir(database))
	if err := errors.Join(os.Symlink(database, link), os.Link(database, "copy.db")); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]int64{"db": 2, link: 2, "copy.db": 1} {
		if report, got := importMember(t, path); got != want {
			t.Errorf("%s: revision %d, want %d: %s", path, got, want, report)
		}
	}
}

func TestReadWALReportsDamage(t *testing.T) {
	database, log := writeMember(t, "ppp", 3)
	whole, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	want := func(changed error, words string) {
		t.Helper()
		if _, err := ReadWAL(database); changed != nil || err == nil || !strings.Contains(err.Error(), words) {
			t.Errorf("got %v, want %q (%v)", err, words, changed)
		}
	}
	torn := whole[:bytes.LastIndex(whole, []byte("the key"))]
	if err := os.WriteFile(log, torn, 0o600); err != nil {
		t.Fatal(err)
	}
	if report, revision := importMember(t, database); revision != 1 {
		t.Errorf("a torn last entry: revision %d: %s", revision, report)
	}
	next := filepath.Join(filepath.Dir(log), "0000000000000001-0000000000000004.wal")
	want(os.WriteFile(next, whole, 0o600), "unexpected EOF")
	want(os.WriteFile(log, whole, 0o600), "does not continue the previous file")
	want(os.WriteFile(log, bytes.Replace(whole, []byte("the key"), []byte("damaged"), 1), 0o600), "crc mismatch")
	want(os.Truncate(log, maxWALFile+1), "larger than 1 GiB")
	if err := os.RemoveAll(filepath.Dir(log)); err != nil {
		t.Fatal(err)
	}
	if report, _ := importMember(t, database); !strings.Contains(report, "found no member/wal") {
		t.Errorf("a member without a WAL: %q", report)
	}
}
