package store

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
)

// checkpoint is a file as a replica has it, which counts the pages that are loaded and read.
type checkpoint struct {
	old, data []byte
	at        int
	pages     int
}

func (c *checkpoint) Write(b []byte) (int, error) {
	c.data = append(c.data, b...)
	return len(b), nil
}

func (c *checkpoint) WritePage(known *[32]byte, load func() ([]byte, error)) (*[32]byte, error) {
	if at := len(c.data); at%app.PageBytes != 0 {
		return nil, errors.New("a page begins in the middle of one")
	} else if known != nil && at+app.PageBytes <= len(c.old) && sha256.Sum256(c.old[at:][:app.PageBytes]) == *known {
		c.data = append(c.data, c.old[at:][:app.PageBytes]...)
		return known, nil
	}
	b, err := load()
	c.data, c.pages = append(c.data, b...), c.pages+1
	return new(sha256.Sum256(b)), err
}

func (c *checkpoint) Read(b []byte) (int, error) {
	if c.at == len(c.data) {
		return 0, io.EOF
	}
	n := copy(b, c.data[c.at:])
	c.at, c.pages = c.at+n, c.pages+n/app.PageBytes
	return n, nil
}

func (c *checkpoint) NextPage() *[32]byte { return new(sha256.Sum256(c.data[c.at:][:app.PageBytes])) }
func (c *checkpoint) SkipPage() error     { c.at += app.PageBytes; return nil }

func over(t *testing.T, s *Store, old *checkpoint) *checkpoint {
	t.Helper()
	c := &checkpoint{old: old.data}
	taken, err := s.Snapshot()
	if err == nil {
		_, err = taken.WriteTo(c)
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func (g *group) fill(keys, step int) {
	for i := 0; i < keys; i += step {
		g.must(put(fmt.Sprintf("%04d", i), bytes.Repeat([]byte{byte(i)}, 20_000), 0))
	}
}

//make:test-slow
func TestCheckpointsAndStartsCostWhatHasChanged(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	g := newGroup(t, 1)
	replica := g.replicas[0]
	g.fill(1000, 1)
	first := over(t, replica, &checkpoint{})
	g.fill(1000, 16) // one key or more of every segment
	g.must(compact(g.revision()))
	g.finishCompaction()
	second := over(t, replica, first)
	if first.pages < 72 || second.pages > 8 {
		t.Fatalf("%d pages were written at first, and %d after 6 %% had changed", first.pages, second.pages)
	}
	started := open(t, Options{Dir: replica.o.Dir, Keep: true})
	from := &checkpoint{data: second.data}
	if err := started.Restore(from); err != nil || from.pages > 1 {
		t.Fatalf("a start has read %d pages: %v", from.pages, err)
	}
	if third := over(t, started, second); third.pages > 0 || !bytes.Equal(third.data, second.data) {
		t.Fatalf("after it, %d pages were written, or others", third.pages)
	}
	g.must(txn(deleteOp("0000", "0990")))
	g.must(put("last", nil, 0))
	g.must(compact(g.revision()))
	g.finishCompaction()
	if files, _ := os.ReadDir(replica.o.Dir); len(files) > 2 || len(saved(t, replica)) > 30*app.PageBytes {
		t.Fatalf("ten keys take %d files, and a snapshot of %d bytes", len(files), len(saved(t, replica)))
	}
	g.same()
}

func TestDamagedFiles(t *testing.T) {
	for _, at := range []int64{100, 500_000} { // a row, a value
		g := newGroup(t, 1)
		g.fill(60, 1)
		want, dir := saved(t, g.replicas[0]), g.replicas[0].o.Dir
		files, _ := filepath.Glob(filepath.Join(dir, "*"))
		file, err := os.OpenFile(files[0], os.O_WRONLY, 0)
		if err == nil {
			_, err = file.WriteAt([]byte("damage"), at)
		}
		if err = errors.Join(err, file.Close()); err != nil {
			t.Fatal(err)
		}
		start := func() *Store {
			s := open(t, Options{Dir: dir, Keep: true})
			if err := s.Restore(bytes.NewReader(want)); err != nil {
				t.Fatal(err)
			}
			return s
		}
		if at > 100 {
			g.replicas[0] = start()
			func() {
				defer func() {
					if _, is := recover().(*segments.Damage); !is {
						t.Fatal("a replica goes on with a damaged value")
					}
				}()
				g.do(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("0001"), IgnoreValue: true}})
			}()
		}
		if !bytes.Equal(saved(t, start()), want) {
			t.Fatalf("damage at %d is in the state", at)
		}
	}
}

func TestFilesCannotBeWritten(t *testing.T) {
	g := newGroup(t, 1)
	if err := os.Remove(g.replicas[0].o.Dir); err != nil {
		t.Fatal(err)
	}
	g.fill(120, 1)
	g.same()
}

// export is a snapshot as etcdctl saves it.
func export(t *testing.T, s *Store) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "snapshot.db")
	if err := s.Export(path); err != nil {
		t.Fatal(err)
	}
	b, _ := os.ReadFile(path)
	sum := sha256.Sum256(b)
	if err := os.WriteFile(path, append(b, sum[:]...), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func (g *group) importFile(path string) (Imported, error) {
	return ReadSnapshot(path, 5, 600_000, nil, func(r Request, _, _ int64) error {
		defer g.same()
		return g.execute(r).Err
	})
}

func TestExportAndImport(t *testing.T) {
	from, to := newGroup(t, 1), newGroup(t, 2)
	from.fill(80, 1)
	from.must(txn(deleteOp("0000", "0010")))
	from.must(compact(40))
	from.must(grantLease(3, 60))
	from.must(put("leased", nil, 3))
	from.must(&pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: "ann", HashedPassword: "aGFzaA=="}})
	path := export(t, from.front)

	to.execute(Request{beginKind, 9}) // one that is not finished
	to.refuses(put("k", nil, 0), errImporting)
	got, err := to.importFile(path)
	if want := (Imported{Revision: 83, Keys: 71, Leases: 1, Users: 1}); err != nil || got != want {
		t.Fatalf("%+v, %v; want %+v", got, err, want)
	}
	want, _, _ := from.front.View().HashKV(0)
	l, _ := to.front.View().Lease(3, true)
	if got, _, _ := to.front.View().HashKV(0); got != want || len(l.Keys) != 1 {
		t.Fatalf("hash %+v, want %+v; lease %+v", got, want, l)
	}
	if _, err := to.importFile(path); err != errNotEmpty {
		t.Fatalf("a second import: %v", err)
	}

	b, _ := os.ReadFile(path)
	b[9000] ^= 1
	for content, want := range map[string]string{string(b): "does not match", string(b[:8192]): "truncated"} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := to.importFile(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestExportToAFullDisk(t *testing.T) {
	g := newGroup(t, 0)
	g.fill(150, 1)
	var was syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_FSIZE, &was)
	if err == nil {
		err = syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 1 << 20, Max: was.Max})
	}
	if err != nil {
		t.Fatal(err)
	}
	err = g.front.Export(filepath.Join(t.TempDir(), "db"))
	if undone := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &was); err == nil || undone != nil {
		t.Fatalf("export: %v; limit: %v", err, undone)
	}
}

func TestImportsThatEtcdCouldNotHaveWritten(t *testing.T) {
	entry := func(main, sub, create, version, lease int64) (e segments.Entry) {
		e.Main, e.Sub, e.Key, e.Tombstone = main, sub, []byte("k"), create == 0
		e.Create, e.Version, e.Lease = create, version, lease
		return e
	}
	for name, entries := range map[string][]segments.Entry{
		"falling":            {entry(3, 0, 3, 1, 0), entry(2, 0, 3, 2, 0)},
		"version":            {entry(2, 0, 2, 1, 0), entry(3, 0, 2, 5, 0)},
		"put after deletion": {entry(2, 0, 0, 0, 0), entry(2, 1, 2, 1, 0)},
		"lease":              {entry(2, 0, 2, 1, 8)},
	} {
		g, load, end := newGroup(t, 1), codec.Writer{loadKind, 1}, codec.Writer{endKind, 1}
		for _, e := range entries {
			e.Encode(&load)
		}
		(&metadata{}).encode(&end)
		g.execute(Request{beginKind, 1})
		if g.execute(Request(load)); g.execute(Request(end)).Err == nil {
			t.Errorf("%s: imported", name)
		}
		g.must(put("a", nil, 0))
		g.has("a")
		g.same()
	}
	g := newGroup(t, 1)
	g.execute(Request{beginKind, 1})
	g.pass(61 * time.Second)
	g.must(put("a", nil, 0)) // the import was abandoned
}
