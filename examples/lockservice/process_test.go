//go:build unix

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
)

// replicaVariable makes the test binary run the replica with this data directory, instead of the tests.
const replicaVariable = "LOCKSERVICE_TEST_REPLICA"

func TestMain(m *testing.M) {
	if dir := os.Getenv(replicaVariable); dir != "" {
		runReplica(dir)
		return
	}
	if os.Getenv(mainVariable) != "" {
		main()
		return
	}
	m.Run()
}

// command is sent to a replica's standard input. The replica performs each part that is set.
type command struct {
	Fill       []string // acquire these locks, with the largest note
	Checkpoint bool     // wait for a stable checkpoint
	Barrier    bool     // wait until the database has every acknowledged update
	KillAt     string   // "before" or "after" the next commit of an update
}

// report is the answer to a command.
type report struct {
	Grants           map[string]grant
	Clears, Restores int32 // calls in this process
}

// grant is a lease with a checksum in place of its note.
type grant struct {
	Owner string
	Token uint64
	Note  uint32
}

func grantOf(l lease) grant { return grant{l.Owner, l.Token, crc32.ChecksumIEEE([]byte(l.Note))} }

// crashStore counts the calls that rebuild the database, and kills the process at a chosen point.
type crashStore struct {
	store
	clears, restores atomic.Int32
	killAt           atomic.Value
	last             app.Record // the ordinal and index of the last record that was applied
}

func (s *crashStore) Clear() error {
	s.clears.Add(1)
	return s.store.Clear()
}

func (s *crashStore) Restore(from io.Reader) error {
	s.restores.Add(1)
	return s.store.Restore(from)
}

// Position removes the prefix that Apply adds.
func (s *crashStore) Position() ([]byte, error) {
	stored, err := s.store.Position()
	if stored == nil {
		return nil, err
	}
	var position []byte
	_, err = fmt.Sscanf(string(stored), "%d.%d %x", &s.last.Ordinal, &s.last.Index, &position)
	return position, err
}

// Apply also stores the last record's number with the position. Most requests have no effect if they are repeated, so
// the tokens alone would not reveal every record that is applied twice.
func (s *crashStore) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	var killAt any
	for _, r := range batch {
		sameOrdinal := r.Ordinal == s.last.Ordinal && r.Index == s.last.Index+1
		if !sameOrdinal && (r.Ordinal != s.last.Ordinal+1 || r.Index != 1) {
			return nil, fmt.Errorf("record %d.%d follows %d.%d", r.Ordinal, r.Index, s.last.Ordinal, s.last.Index)
		}
		s.last.Ordinal, s.last.Index = r.Ordinal, r.Index
		if r.Update() {
			killAt = s.killAt.Load()
		}
	}
	if killAt == "before" { // bbolt writes no page before the commit
		killSelf()
	}
	results, err := s.store.Apply(batch, fmt.Appendf(nil, "%d.%d %x", s.last.Ordinal, s.last.Index, position))
	if killAt == "after" && err == nil {
		killSelf()
	}
	return results, err
}

func killSelf() {
	if err := syscall.Kill(os.Getpid(), syscall.SIGKILL); err != nil {
		log.Fatal(err)
	}
	select {}
}

// runReplica serves on two inherited listeners, and performs commands until its standard input is closed.
func runReplica(dir string) {
	peers, clients := must(net.FileListener(os.NewFile(3, "peers"))), must(net.FileListener(os.NewFile(4, "clients")))
	db := &crashStore{store: must(openStore(dir + ".db"))}
	replica := must(prime.Open(must(prime.LoadConfig(dir)), app.Durable(db),
		prime.WithListeners(peers, clients), prime.WithoutControlSocket(), prime.WithLogger(slog.Default())))
	go func() {
		<-replica.Done()
		log.Fatal(replica.Err())
	}()
	commands := make(chan command)
	go func() {
		for c := range commands {
			fmt.Printf("%s\n", encode(perform(replica, db, c)))
		}
	}()
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		var c command
		if err := json.Unmarshal(in.Bytes(), &c); err != nil {
			log.Fatal(err)
		}
		commands <- c
	}
}

func perform(replica *prime.Replica, db *crashStore, c command) report {
	ctx := context.Background()
	grants := fill(ctx, replica, c.Fill)
	for c.Checkpoint && replica.Status().Checkpoints.Stable == 0 {
		must(replica.Submit(ctx, []byte("get nothing"))) // each round trip paces the loop
	}
	if c.Barrier {
		if err := replica.Barrier(ctx); err != nil {
			log.Fatal(err)
		}
	}
	db.killAt.Store(c.KillAt)
	return report{grants, db.clears.Load(), db.restores.Load()}
}

// fill acquires the locks with all updates in flight at once.
func fill(ctx context.Context, replica *prime.Replica, names []string) map[string]grant {
	results := make([][]byte, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Add(1)
		note := name + strings.Repeat(".", maxNote-len(name))
		replica.SubmitAsync(ctx, fmt.Appendf(nil, "acquire %s 1h %s", name, note), func(r prime.Result, err error) {
			results[i] = must(r, err).Result
			wg.Done()
		})
	}
	wg.Wait()
	grants := map[string]grant{}
	for i, name := range names {
		var r reply
		if err := json.Unmarshal(results[i], &r); err != nil || r.Status != "ok" || len(r.Note) != maxNote {
			log.Fatalf("acquire %s: got %.200s, %v", name, results[i], err)
		}
		grants[name] = grantOf(r.lease)
	}
	return grants
}
