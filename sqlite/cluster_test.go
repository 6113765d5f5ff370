package sqlite_test

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/sys/ports"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/service"
	"github.com/primebft/prime/sqlite"
)

var (
	megabytes = flag.Int("megabytes", 10, "the size of the benchmarks' database")
	quiet     = flag.Duration("quiet", 5*time.Second, "how long BenchmarkCluster runs before it requests a checkpoint")
	members   = flag.Int("replicas", 4, "the replicas of BenchmarkCluster: 4, or 1 for one replica's share")
	basePort  = flag.Int("port", 0, "the first of eight ports for BenchmarkCluster; by default free ones")
)

// replicaDir names the data directory of a test binary that runs as a replica.
const replicaDir = "PRIME_TEST_REPLICA"

// serialQueries is set for a replica that does not use views.
const serialQueries = "PRIME_TEST_SERIAL_QUERIES"

func TestMain(m *testing.M) {
	if b := build(os.Getenv(buildVariable)); b != "" {
		b.run()
	}
	if os.Getenv(migrationsDir) != "" {
		service.Main(service.Program{Open: openFromFiles})
		return
	}
	if os.Getenv(accountsService) != "" {
		service.Main(service.Program{Open: openAccounts})
	}
	if dir := os.Getenv(replicaDir); dir == "" {
		os.Exit(proctest.Main(m))
	} else if err := runReplica(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// accounts has rows of 1 KB. The update "fill" adds a thousand, and an ID increments the indexed counter of that row.
var accounts = sqlite.Rules{
	Migrations: []string{"CREATE TABLE accounts (id INTEGER PRIMARY KEY, n, data); CREATE INDEX by_n ON accounts (n)"},
	Execute: func(tx *sqlite.Tx, r app.Record) (n []byte, err error) {
		if string(r.Payload) == "fill" {
			_, err = tx.Exec(`WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r LIMIT 1000)
				INSERT INTO accounts SELECT NULL, 0, zeroblob(1000) FROM r`)
			return nil, err
		}
		err = tx.QueryRow("UPDATE accounts SET n = n + 1 WHERE id = ? RETURNING n", string(r.Payload)).Scan(&n)
		return n, err
	},
	Query: func(tx *sqlite.Tx, _ [32]byte, payload []byte) (sum []byte, ok bool, err error) {
		switch id, point := strings.CutPrefix(string(payload), "?"); {
		case point:
			err = tx.QueryRow("SELECT n FROM accounts WHERE id = ?", id).Scan(&sum)
		case id == "sum":
			err = tx.QueryRow("SELECT sum(n) FROM accounts").Scan(&sum)
		case id == "report": // the same sum, beyond the budget of an update
			err = tx.QueryRow("SELECT sum(a.n) / 300 FROM accounts a, accounts b WHERE b.id <= 300").Scan(&sum)
		default:
			return nil, false, nil
		}
		return sum, true, err
	},
}

// times are the longest calls of a database, and its largest WAL.
type times struct {
	Apply, ApplyBeside, Snapshot, WriteTo time.Duration // ApplyBeside is while a snapshot is open
	WAL                                   int64
}

// timed records the times of a database.
type timed struct {
	*sqlite.DB
	wal  string
	open atomic.Bool
	mu   sync.Mutex
	times
}

func (t *timed) OffersViews(any) bool { return os.Getenv(serialQueries) == "" }

func (t *timed) record(longest *time.Duration, start time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	*longest = max(*longest, time.Since(start))
}

func (t *timed) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	longest := &t.times.Apply
	if t.open.Load() {
		longest = &t.ApplyBeside
	}
	defer t.record(longest, time.Now())
	return t.DB.Apply(batch, position)
}

func (t *timed) Snapshot() (app.Snapshot, error) {
	defer t.record(&t.times.Snapshot, time.Now())
	s, err := t.DB.Snapshot()
	t.open.Store(true)
	return timedSnapshot{s, t}, err
}

type timedSnapshot struct {
	app.Snapshot
	t *timed
}

func (s timedSnapshot) WriteTo(to io.Writer) (int64, error) {
	defer s.t.record(&s.t.WriteTo, time.Now())
	return s.Snapshot.WriteTo(to)
}

func (s timedSnapshot) Release() {
	if info, err := os.Stat(s.t.wal); err == nil {
		s.t.mu.Lock()
		s.t.WAL = max(s.t.WAL, info.Size())
		s.t.mu.Unlock()
	}
	s.Snapshot.Release()
	s.t.open.Store(false)
}

// runReplica prints and resets its times for each line of input.
func runReplica(dir string) error {
	cfg, err := prime.LoadConfig(dir)
	if err != nil {
		return err
	}
	db, err := sqlite.Open(filepath.Join(dir, "accounts.db"), accounts)
	if err != nil {
		return err
	}
	t := &timed{DB: db, wal: filepath.Join(dir, "accounts.db-wal")}
	r, err := prime.Open(cfg, app.Durable(t))
	if err != nil {
		return err
	}
	for in := bufio.NewScanner(os.Stdin); in.Scan() && err == nil; {
		err = r.Barrier(context.Background())
		t.mu.Lock()
		report, _ := json.Marshal(t.times)
		t.times = times{}
		t.mu.Unlock()
		fmt.Printf("%s\n", report)
	}
	return errors.Join(err, r.CloseNow(), db.Close())
}

func check(b testing.TB, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// operatorKey signs the changes of the clusters of startCluster.
var operatorKey = client.NewKey()

// startCluster starts the replicas with the default limits.
func startCluster(b testing.TB, env ...string) (root string, replicas []*proctest.Process, c *client.Client) {
	base, err := *basePort, error(nil)
	if base == 0 {
		base, err = ports.Reserve(8)
	}
	check(b, err)
	plan := config.Cluster{Name: "sqlite", F: *members / 4, Auth: config.AuthClient, AnyClient: true, AnyReader: true,
		Limits: config.DefaultLimits()}
	for i := range *members {
		plan.Replicas = append(plan.Replicas, config.Replica{ID: i + 1, PeerAddress: fmt.Sprint("127.0.0.1:", base+i),
			ClientAddress: fmt.Sprint("127.0.0.1:", base+4+i)})
	}
	root, node := filepath.Join(b.TempDir(), "cluster"), config.Local()
	node.Admin.Listen = config.AdminOff
	cluster, err := config.Create(root, plan, node)
	check(b, err)
	check(b, manage.InstallOperators(root, manage.Operators{Quorum: 1,
		Keys: []ed25519.PublicKey{operatorKey.Public().(ed25519.PublicKey)}}))
	for id := 1; id <= *members; id++ {
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%s/r%d", replicaDir, root, id))
		cmd.Env = append(cmd.Env, env...)
		replicas = append(replicas, proctest.Start(b, cmd))
	}
	collect(b, replicas)
	c, err = client.Dial(b.Context(), client.FromCluster(cluster, client.NewKey()))
	check(b, err)
	b.Cleanup(func() { _ = c.Close() })
	return root, replicas, c
}

// collect returns the largest times of all replicas since its last call.
func collect(b testing.TB, replicas []*proctest.Process) (all times) {
	for _, p := range replicas {
		seen := len(p.Output())
		_, err := fmt.Fprintln(p.Stdin)
		check(b, err)
		p.WaitOutput("its times", func(out string) bool { return strings.Contains(out[seen:], "}\n") })
		out := p.Output()
		var t times
		check(b, json.NewDecoder(strings.NewReader(out[strings.LastIndex(out, `{"Apply"`):])).Decode(&t))
		all = times{max(all.Apply, t.Apply), max(all.ApplyBeside, t.ApplyBeside), max(all.Snapshot, t.Snapshot),
			max(all.WriteTo, t.WriteTo), max(all.WAL, t.WAL)}
	}
	return all
}

// load submits updates of random rows while during runs. It reports their rate and the longest time without a result.
func load(b *testing.B, c *client.Client, phase string, during func()) (count int) {
	var (
		mu      sync.Mutex
		gap     time.Duration
		start   = time.Now()
		last    = start
		stop    atomic.Bool
		clients sync.WaitGroup
	)
	for range 256 {
		clients.Go(func() {
			for !stop.Load() {
				if _, err := c.Submit(b.Context(), fmt.Append(nil, 1+rand.IntN(*megabytes*1000))); err != nil {
					b.Error(err)
					return
				}
				mu.Lock()
				count, gap, last = count+1, max(gap, time.Since(last)), time.Now()
				mu.Unlock()
			}
		})
	}
	during()
	stop.Store(true)
	clients.Wait()
	b.ReportMetric(float64(count)/time.Since(start).Seconds(), "updates/s-"+phase)
	b.ReportMetric(gap.Seconds()*1000, "ms-client-gap-"+phase)
	return count
}

// fillAll adds the rows that -megabytes asks for.
func fillAll(b *testing.B, c *client.Client) {
	var fillers sync.WaitGroup
	for first := range 10 {
		fillers.Go(func() {
			for i := first; i < *megabytes; i += 10 {
				if _, err := c.Submit(b.Context(), []byte("fill")); err != nil {
					b.Error(err)
				}
			}
		})
	}
	fillers.Wait()
}

// BenchmarkCluster measures replica processes before and during a checkpoint, and during an epoch change. Use
// -benchtime=1x.
func BenchmarkCluster(b *testing.B) {
	root, replicas, c := startCluster(b)
	cluster := manage.Cluster{Dir: root, Timeout: time.Hour}
	checkpoint := func() {
		if _, err := cluster.Checkpoint(b.Context(), client.NewKey()); err != nil {
			b.Error(err)
		}
	}
	fillAll(b, c)
	checkpoint() // of the new rows
	collect(b, replicas)
	count := load(b, c, "before", func() {
		ctx, cancel := context.WithTimeout(b.Context(), *quiet)
		defer cancel()
		<-ctx.Done()
	})
	count += load(b, c, "checkpoint", checkpoint)
	count += load(b, c, "epoch", func() {
		change := manage.Change{Edits: config.Edits{Settings: []string{"limits.sessions=20000"}}}
		if _, err := cluster.Reconfigure(b.Context(), change, operatorKey); err != nil {
			b.Error(err)
		}
	})
	t := collect(b, replicas)
	if sum, err := c.Query(b.Context(), []byte("sum")); err != nil || string(sum.Value) != fmt.Sprint(count) {
		b.Errorf("the database has %s of %d updates: %v", sum.Value, count, err)
	}
	var memory int64
	for _, p := range replicas {
		check(b, p.Stdin.Close())
		if p.WaitExit() != 0 {
			b.Error(p.Output())
		}
		memory = max(memory, int64(p.Cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss))
	}
	if runtime.GOOS == "linux" {
		memory <<= 10
	}
	for unit, d := range map[string]time.Duration{"ms-Apply": t.Apply, "ms-Apply-beside-snapshot": t.ApplyBeside,
		"ms-Snapshot": t.Snapshot, "ms-WriteTo": t.WriteTo} {
		b.ReportMetric(d.Seconds()*1000, unit)
	}
	b.ReportMetric(float64(memory>>20), "MiB-memory")
	b.ReportMetric(float64(t.WAL>>20), "MiB-WAL")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkDatabase measures the calls of one database, without a cluster.
func BenchmarkDatabase(b *testing.B) {
	db, err := sqlite.Open(filepath.Join(b.TempDir(), "accounts.db"), accounts)
	check(b, err)
	defer db.Close()
	apply := func(b *testing.B, count int, payload func() []byte) {
		batch := make([]app.Record, count)
		for i := range batch {
			batch[i] = app.Record{Origin: 1, Client: [32]byte{1}, Payload: payload()}
		}
		_, err := db.Apply(batch, fmt.Append(nil, rand.Int()))
		check(b, err)
	}
	for range *megabytes {
		apply(b, 1, func() []byte { return []byte("fill") })
	}
	for _, size := range []int{1, 100} {
		b.Run(fmt.Sprint("Apply", size), func(b *testing.B) {
			for b.Loop() {
				apply(b, size, func() []byte { return fmt.Append(nil, 1+rand.IntN(*megabytes*1000)) })
			}
			b.ReportMetric(float64(b.N*size)/b.Elapsed().Seconds(), "updates/s")
		})
	}
	file, err := os.Create(filepath.Join(b.TempDir(), "snapshot"))
	check(b, err)
	defer file.Close()
	var size int64
	b.Run("Snapshot", func(b *testing.B) {
		for b.Loop() {
			s, err := db.Snapshot()
			check(b, err)
			size, err = s.WriteTo(io.NewOffsetWriter(file, 0))
			s.Release()
			check(b, err)
		}
		b.SetBytes(size)
	})
	b.Run("Restore", func(b *testing.B) {
		for b.Loop() {
			check(b, db.Restore(io.NewSectionReader(file, 0, size)))
		}
		b.SetBytes(size)
	})
}
