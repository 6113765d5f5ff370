package succession

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/outcomecheck"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/receipt"
)

// yearParties are the programs around the cluster. All start from the files of epoch 1.
type yearParties struct {
	writableFile, readOnlyFile string // of short-lived clients
	residents                  []outcomecheck.Caller
	residentFiles              []string // that they keep current
	calls                      sync.WaitGroup

	pausedFile string // of the follower that is mostly stopped
	pausedIn   uint32

	payloads int
	count    uint64 // the last one read
	receipts [][]byte
	slowest  time.Duration
}

// clusterFile returns a new copy of the cluster.toml among some files.
func (d *deployment) clusterFile(name string, from dirFiles) string {
	dir := d.install(d.newPath(name), dirFiles{config.ClusterFile: from[config.ClusterFile]})
	return filepath.Join(dir, config.ClusterFile)
}

func (d *deployment) keyFile(key ed25519.PrivateKey) string {
	path := d.newPath("key")
	d.must(config.WriteKey(path, key, "client"))
	return path
}

func (d *deployment) clientConfig(file string, key ed25519.PrivateKey) client.Config {
	cfg, err := client.Load(file, d.keyFile(key))
	d.must(err)
	cfg.Log = partyLogger(filepath.Dir(file))
	return cfg
}

func (d *deployment) startFollower(file string, key ed25519.PrivateKey) *follow.Follower {
	cfg, err := follow.Load(file, d.keyFile(key))
	d.must(err)
	dir := filepath.Dir(file)
	cfg.Dir, cfg.DataDir, cfg.Strict, cfg.Log = dir, dir, true, partyLogger(dir)
	f, err := follow.Start(cfg, d.newApp())
	d.must(err)
	return f
}

func (y *secureYear) startParties() {
	y.writableFile, y.readOnlyFile = y.clusterFile("visitor", y.first), y.clusterFile("read-only", y.first)
	y.t.Cleanup(vfs.Intercept(filepath.Dir(y.readOnlyFile), func(op vfs.Op) (func(), error) {
		if op.Kind.Mutates() {
			return nil, syscall.EROFS
		}
		return nil, nil
	}))
	y.residentFiles = []string{y.clusterFile("resident", y.first), y.clusterFile("follower", y.first)}
	for _, file := range []string{y.residentFiles[0], y.readOnlyFile} {
		conn := y.dial(file, y.shared)
		y.t.Cleanup(func() { _ = conn.Close() })
		y.residents = append(y.residents, outcomecheck.Client("long-lived client with "+file, conn))
	}
	f := y.startFollower(y.residentFiles[1], y.shared)
	y.t.Cleanup(func() { _ = f.Close() })
	y.residents = append(y.residents,
		outcomecheck.Caller{Name: "follower", Key: client.PublicKey(y.shared), Conn: f.Conn()})
	y.pausedFile = y.clusterFile("paused", y.first)
	y.visit(y.writableFile, y.shared)
	y.resumeFollower()
}

// dial starts a client. Its clock is arbitrary once the rules make that safe for a shared key.
func (y *secureYear) dial(file string, key ed25519.PrivateKey) *client.Client {
	y.t.Helper()
	ctx := y.context()
	if feature.SharedKeys.In(y.rules) {
		ctx = clientwire.WithClock(ctx, outcomecheck.RandomClock(y.rng, y.begun))
	}
	conn, err := client.Dial(ctx, y.clientConfig(file, key))
	y.must(err)
	return conn
}

func (y *secureYear) payload() []byte {
	if y.payloads++; y.rng.IntN(2) == 0 {
		return []byte("add")
	}
	return fmt.Append(nil, "add ", y.payloads)
}

// startCalls has each long-lived party submit an update at about the time of an event. Some give up, and resume.
func (y *secureYear) startCalls() {
	for _, by := range y.residents {
		rng, payload := rand.New(rand.NewPCG(y.rng.Uint64(), 0)), y.payload()
		y.calls.Go(func() {
			vtime.Elapse(time.Duration(rng.Int64N(int64(200 * time.Millisecond))))
			if rng.IntN(4) > 0 {
				y.wantExecuted(y.outcomes.Submit(y.context(), by, payload))
			} else if u := y.outcomes.Abandon(rng, 10*time.Millisecond, by, payload); rng.IntN(2) == 0 {
				y.outcomes.Resume(y.context(), by, u)
			}
		})
	}
}

func (y *secureYear) wantExecuted(u *outcomecheck.Update) {
	if u.Verdict != outcomecheck.Executed {
		y.t.Errorf("an update has failed: %v", u)
	}
}

// wantFresh checks that a read succeeds, and shows at least some more updates than the previous one.
func (y *secureYear) wantFresh(conn api.Conn, more uint64) {
	y.t.Helper()
	answer, err := conn.Query(y.context(), []byte(countQuery))
	y.must(err)
	least := y.count + more
	if y.count = binary.BigEndian.Uint64(answer.Value); y.count < least || answer.Epoch > y.epoch {
		y.t.Fatalf("read %d in epoch %d, want at least %d in epoch %d", y.count, answer.Epoch, least, y.epoch)
	}
}

// visit is a program that submits one update, perhaps reads, and exits.
func (y *secureYear) visit(file string, key ed25519.PrivateKey) {
	y.t.Helper()
	begun := time.Now()
	conn := y.dial(file, key)
	defer conn.Close()
	y.wantExecuted(y.outcomes.Submit(y.context(), outcomecheck.Client("visitor with "+file, conn), y.payload()))
	if file == y.readOnlyFile {
		y.wantFresh(conn.Conn(), 1)
	}
	y.slowest = max(y.slowest, time.Since(begun))
}

func (y *secureYear) dailyVisits(day int) {
	y.visit(y.writableFile, y.shared)
	if day%7 == 6 {
		y.visit(y.readOnlyFile, y.shared)
	}
	y.wantFresh(y.residents[day%len(y.residents)].Conn, 0)
	embedded := outcomecheck.Caller{Name: "replica", Conn: y.servers[day%len(y.servers)].Conn()}
	if u := y.outcomes.Submit(y.context(), embedded, y.payload()); !errors.Is(u.Err, prime.ErrReplicaUpdates) {
		y.t.Fatalf("want ErrReplicaUpdates for %v", u)
	}
	if y.epoch >= y.pausedIn+100 {
		y.resumeFollower()
	}
}

func (y *secureYear) resumeFollower() {
	f := y.startFollower(y.pausedFile, y.shared)
	defer f.Close()
	y.wantFresh(f.Conn(), 0)
	y.pausedIn = y.epoch
}

// audit is an operator who has only the first directory. It verifies a new backup and all receipts so far, and makes
// a change.
func (y *secureYear) audit() {
	y.collectReceipts()
	anchor, file := y.managerWith(y.first).Dir, y.newPath("backup")
	trust, err := receipt.LoadTrust(anchor)
	y.must(err)
	trust.AcceptRetiredKeys = true // the subject is the derivation of keys
	for _, text := range y.receipts {
		r, err := receipt.Read(bytes.NewReader(text))
		y.must(err)
		_, err = r.Verify(trust)
		y.must(err)
	}
	_, err = y.managerWith(y.first).Backup(y.context(), file, manage.BackupOptions{Key: y.shared})
	y.must(err)
	b, err := manage.CheckBackup(y.context(), file, anchor)
	if y.must(err); !b.Trusted || b.Cluster.Epoch != y.epoch {
		y.t.Fatalf("want a trusted backup of epoch %d, got %v", y.epoch, b)
	}
	reader := [][32]byte{client.PublicKey(client.NewKey())}
	y.change(y.managerWith(y.first), manage.Change{Edits: config.Edits{AddReaders: reader}})
}

func (y *secureYear) collectReceipts() {
	result := y.signedResult(y.readOnlyFile)
	full, err := receipt.GetFull(y.context(), result)
	y.must(err)
	compact, err := receipt.GetCompact(y.context(), result)
	y.must(err)
	y.receipts = append(y.receipts, full.Encode(), compact.Encode())
}

// signedResult submits an update through a new client that asks for signatures.
func (d *deployment) signedResult(file string) (result client.Result) {
	cfg := d.clientConfig(file, d.shared)
	cfg.Receipts = true
	conn, err := client.Dial(d.context(), cfg)
	d.must(err)
	defer conn.Close()
	by := outcomecheck.Through("client with receipts", conn, func(ctx context.Context, b []byte) (client.Result, error) {
		result, err = conn.Submit(ctx, b)
		return result, err
	})
	d.must(d.outcomes.Submit(d.context(), by, []byte("pay")).Err)
	return result
}

// finalVisits checks that every party works, and has saved the current configuration.
func (y *secureYear) finalVisits() {
	y.visit(y.readOnlyFile, y.shared)
	y.visit(y.writableFile, y.shared)
	y.resumeFollower()
	for _, by := range y.residents {
		y.wantFresh(by.Conn, 0)
	}
	want := y.load(y.servers[1]).Cluster
	for _, file := range append(y.residentFiles, y.writableFile, y.pausedFile) {
		saved, err := config.LoadCluster(file)
		if y.must(err); saved.Digest() != want.Digest() {
			y.t.Errorf("%s has epoch %d, want the configuration of epoch %d", file, saved.Epoch, want.Epoch)
		}
	}
}
