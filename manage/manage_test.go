package manage_test

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/ops/backup"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// TestMain leaves out the examples under -short, because they cannot skip themselves. They run clusters in real time
// and on real sockets, as a user's program does.
func TestMain(m *testing.M) {
	flag.Parse()
	if testing.Short() && flag.Lookup("test.skip").Value.String() == "" {
		must(0, flag.Set("test.skip", "^Example"))
	}
	m.Run()
}

// device is a key that is only available through crypto.Signer. It counts its signatures.
type device struct {
	key    ed25519.PrivateKey
	signed int
	faulty bool
}

func (d *device) Public() crypto.PublicKey { return d.key.Public() }

func (d *device) Sign(random io.Reader, message []byte, opts crypto.SignerOpts) ([]byte, error) {
	if d.signed++; d.faulty {
		message = message[1:]
	}
	return d.key.Sign(random, message, opts)
}

// newCluster creates a cluster of 3f+1 replicas with the given operators.
func newCluster(t *testing.T, f, quorum int, keys ...ed25519.PrivateKey) *testcluster.Cluster {
	t.Helper()
	l := testcluster.New(t, testcluster.Options{F: f,
		Configure: func(c *config.Cluster, _ *config.Node) { c.AnyReader = true }})
	if err := manage.InstallOperators(l.Dir, operatorsOf(quorum, keys...)); err != nil {
		t.Fatal(err)
	}
	return l
}

// addedClients returns the clients of a configuration, except those that every test cluster lists.
func addedClients(c config.Cluster, created *testcluster.Cluster) [][32]byte {
	return slices.DeleteFunc(slices.Clone(c.Clients), func(key [32]byte) bool {
		return slices.Contains(created.Config.Clients, key)
	})
}

func operatorsOf(quorum int, keys ...ed25519.PrivateKey) manage.Operators {
	operators := manage.Operators{Quorum: quorum}
	for _, key := range keys {
		operators.Keys = append(operators.Keys, key.Public().(ed25519.PublicKey))
	}
	return operators
}

// running starts a cluster of 3f+1 replicas, and waits until all run. It skips the test under -short.
func running(t *testing.T, f, quorum int, keys ...ed25519.PrivateKey) (*testcluster.Cluster, []*prime.Replica) {
	t.Helper()
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	l := newCluster(t, f, quorum, keys...)
	replicas := testcluster.Start(l, open)
	wantState(t, replicas[0], "a", "a")
	return l, replicas
}

// texts maps each replica from open to its application.
var texts sync.Map

func open(cfg config.Config) (*prime.Replica, error) {
	a := new(text)
	r, err := prime.Open(cfg, a)
	texts.Store(r, a)
	return r, err
}

// start opens the replica in directory rN.
func start(t *testing.T, l *testcluster.Cluster, n int) *prime.Replica {
	t.Helper()
	return testcluster.Open(t, l.Load(n), open)
}

// wantState submits an update, and checks the application's state after it.
func wantState(t *testing.T, r *prime.Replica, update, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	got, err := testcluster.Submit(ctx, r, []byte(update))
	if err != nil || string(got.Value) != want {
		t.Fatalf("the state is %q (%v), want %q", got.Value, err, want)
	}
	wait.Until(t, "it is applied", func() bool { return r.Status().Application.Ordinal >= got.Ordinal })
	if a, _ := texts.Load(r); a.(*text).state != want {
		t.Fatalf("the replica's own state is %q, want %q", a.(*text).state, want)
	}
}

var kinds = []error{manage.ErrInvalid, manage.ErrNotOperator, manage.ErrSignatures, manage.ErrUnavailable,
	manage.ErrConflict, manage.ErrPending, manage.ErrNoCheckpoint, manage.ErrBadBackup, manage.ErrUntrusted}

// fails returns a check that a call's error matches each of the wanted errors, and no other kind of the package.
func fails(t *testing.T, want ...error) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		for _, kind := range slices.Concat(kinds, want) {
			if errors.Is(err, kind) != slices.Contains(want, kind) {
				t.Errorf("errors.Is(%v, %v) = %v", err, kind, errors.Is(err, kind))
			}
		}
	}
}

// ends returns a check that a call succeeds with an outcome and an epoch.
func ends(t *testing.T, outcome manage.Outcome, epoch uint32) func(*manage.Result, error) *manage.Result {
	return func(r *manage.Result, err error) *manage.Result {
		t.Helper()
		if err != nil || r.Outcome != outcome || r.Next.Epoch != epoch {
			t.Fatalf("want %s in epoch %d, got %+v, %v", outcome, epoch, r, err)
		}
		return r
	}
}

func setting(text string) manage.Change {
	return manage.Change{Edits: config.Edits{Settings: []string{text}}}
}

func accept(string, manage.Plan) error { return nil }

// TestSignaturesOfSeveralOperators collects two signatures through a file, and then in one call.
func TestSignaturesOfSeveralOperators(t *testing.T) { vtime.Test(t, testSignaturesOfSeveralOperators) }

func testSignaturesOfSeveralOperators(t *testing.T) {
	anna, ben := newKey(), &device{key: newKey()}
	l, _ := running(t, 0, 2, anna, ben.key)
	ctx, c, change := t.Context(), manage.Cluster{Dir: l.Dir}, setting("limits.sessions=20000")
	fails(t, manage.ErrInvalid, manage.ErrSignatures)(c.Reconfigure(ctx, change, anna, anna))
	file, stale := filepath.Join(t.TempDir(), "change.json"), setting("limits.sessions=30000")
	change.Out, stale.Out = file, file+".stale"
	ends(t, manage.OutcomeWritten, 2)(c.Reconfigure(ctx, change, anna))
	ends(t, manage.OutcomeWritten, 2)(c.Reconfigure(ctx, stale, anna, ben))
	fails(t, manage.ErrInvalid, fs.ErrExist)(c.Reconfigure(ctx, change, anna))
	fails(t, manage.ErrInvalid, manage.ErrSignatures)(c.Submit(ctx, file))

	before, declined := must(os.ReadFile(file)), errors.New("declined")
	ben.signed, ben.faulty = 0, true
	c.Confirm = func(string, manage.Plan) error { return declined }
	fails(t, declined)(c.Sign(ctx, file, ben))
	c.Confirm = func(_ string, p manage.Plan) error {
		if p.Next.Limits.Sessions != 20000 || p.Until.IsZero() || p.Operators.Quorum != 2 {
			t.Errorf("plan: %+v", p)
		}
		clear(p.Operators.Keys[0]) // must not reach the signed change
		clear(p.Next.Replicas[0].PublicKey)
		return nil
	}
	if _, err := c.Sign(ctx, file, ben); err == nil || ben.signed != 1 || !bytes.Equal(must(os.ReadFile(file)), before) {
		t.Fatalf("faulty device: %v, %d signatures, file:\n%s", err, ben.signed, must(os.ReadFile(file)))
	}
	ben.faulty = false
	ends(t, manage.OutcomeSigned, 2)(c.Sign(ctx, file, ben))
	for range 2 {
		ends(t, manage.OutcomeRunning, 2)(c.Submit(ctx, file))
	}
	fails(t, manage.ErrInvalid, manage.ErrConflict)(c.Submit(ctx, stale.Out))

	c.Confirm = nil
	r := ends(t, manage.OutcomeRunning, 3)(c.Reconfigure(ctx,
		manage.Change{Quorum: 1, RemoveOperators: []ed25519.PublicKey{anna.Public().(ed25519.PublicKey)}}, anna, ben))
	if saved := must(config.LoadCluster(filepath.Join(l.Dir, config.ClusterFile))); saved.Digest() != r.Next.Digest() {
		t.Errorf("cluster.toml is from epoch %d", saved.Epoch)
	}
	fails(t, manage.ErrInvalid, manage.ErrNotOperator)(c.Reconfigure(ctx, setting("limits.sessions=30000"), anna))
}

// TestRefusals checks arguments that no command line can express. None may change the cluster.
func TestRefusals(t *testing.T) { vtime.Test(t, testRefusals) }

func testRefusals(t *testing.T) {
	key := newKey()
	l, _ := running(t, 0, 1, key)
	ctx, c, valid := t.Context(), manage.Cluster{Dir: l.Dir}, setting("limits.sessions=20000")
	invalid := fails(t, manage.ErrInvalid)
	invalid(c.Reconfigure(ctx, valid))
	for _, bad := range []crypto.Signer{nil, (*device)(nil), key[:5],
		must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))} {
		invalid(c.Reconfigure(ctx, valid, bad))
	}
	for _, bad := range []manage.Change{setting("limits.session=1"), {Valid: -1}, {From: 1}, {Survivors: true},
		{Edits: valid.Edits, Absent: []int{0}}, {Quorum: -1}, {AddOperators: []ed25519.PublicKey{{1}}},
		{RemoveOperators: []ed25519.PublicKey{nil}}, {Edits: config.Edits{Add: []config.Replica{{}}}},
		{Edits: config.Edits{Replace: []config.Replica{{ID: 1, PublicKey: []byte{1}}}}}} {
		invalid(c.Reconfigure(ctx, bad, key))
	}
	invalid(manage.Cluster{Dir: l.Dir, Timeout: -1}.Reconfigure(ctx, valid, key))
	invalid(manage.Cluster{Dir: t.TempDir()}.Reconfigure(ctx, valid, key))
	invalid(c.Checkpoint(ctx, key[:5]))
	invalid(c.Checkpoint(ctx, (*device)(nil)))
	other := manage.Operators{Quorum: 1, Keys: []ed25519.PublicKey{newKey().Public().(ed25519.PublicKey)}}
	invalid(nil, manage.InstallOperators(l.Dir, other))
	invalid(nil, manage.InstallOperators(t.TempDir(), other))
	invalid(nil, manage.InstallOperators(l.Dir, manage.Operators{}))
	valid.DryRun = true
	ends(t, manage.OutcomePlanned, 2)(c.Reconfigure(ctx, valid))
}

// TestInterruptedChange ends the context before the signature, during the vote and after the commit.
func TestInterruptedChange(t *testing.T) { vtime.Test(t, testInterruptedChange) }

func testInterruptedChange(t *testing.T) {
	key := &device{key: newKey()}
	l, _ := running(t, 0, 1, key.key)
	change := setting("limits.sessions=20000")
	ctx, cancel := context.WithCancel(t.Context())
	c := manage.Cluster{Dir: l.Dir, Confirm: func(string, manage.Plan) error { cancel(); return nil }}
	if fails(t, context.Canceled)(c.Reconfigure(ctx, change, key)); key.signed != 0 {
		t.Error("the change was signed")
	}
	for _, at := range []string{"r1 voted", "the change is committed"} {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c = manage.Cluster{Dir: l.Dir, Progress: func(p manage.Progress) {
			if strings.HasPrefix(p.Text, at) {
				cancel()
			}
		}}
		r, err := c.Reconfigure(ctx, change, key)
		if fails(t, context.Canceled, manage.ErrPending)(r, err); r == nil || r.Until.IsZero() {
			t.Fatalf("%s: result %+v", at, r)
		}
		if deadline := r.Until.Local().Format(time.DateTime); strings.Contains(err.Error(), "nothing has changed") ||
			at == "r1 voted" && !strings.Contains(err.Error(), "can still submit the signed change until "+deadline) {
			t.Errorf("%s: %v", at, err)
		}
	}
	ends(t, manage.OutcomeUnchanged, 2)(manage.Cluster{Dir: l.Dir}.Reconfigure(t.Context(), change, key))
}

// TestReplaceAndSurvive replaces a replica that is down, and then forces a reconfiguration after the quorum is lost.
func TestReplaceAndSurvive(t *testing.T) { vtime.Test(t, testReplaceAndSurvive) }

func testReplaceAndSurvive(t *testing.T) {
	key := newKey()
	l, replicas := running(t, 1, 1, key)
	var steps []manage.Step
	ctx := t.Context()
	c := manage.Cluster{Dir: l.Dir, Progress: func(p manage.Progress) { steps = append(steps, p.Step) }}
	dir := filepath.Join(l.Dir, "r5")
	replacement := testcluster.Keygen(t, dir, 4)
	replicas[3].CloseNow()
	fails(t, manage.ErrUnavailable)(c.Reconfigure(ctx, setting("limits.sessions=20000"), key))
	r := ends(t, manage.OutcomeRunning, 2)(c.Reconfigure(ctx,
		manage.Change{Edits: config.Edits{Replace: []config.Replica{replacement}}}, key))
	if r.Replicas[3].Err == nil || !slices.Equal(r.Absent, []int{4}) || !slices.Contains(steps, manage.StepCommitted) {
		t.Errorf("result %+v, steps %v", r, steps)
	}
	must(config.JoinRunning(dir, r.Next, config.Local()))
	if err := manage.InstallOperators(dir, r.Operators); err != nil {
		t.Fatal(err)
	}
	joined := start(t, l, 5)
	wantState(t, joined, "b", "ab")
	wantState(t, replicas[0], "c", "abc")

	for _, lost := range []*prime.Replica{replicas[1], replicas[2], joined} {
		lost.CloseNow()
	}
	fails(t, manage.ErrUnavailable)(c.Reconfigure(ctx, setting("limits.sessions=20000"), key))
	c.Confirm = func(_ string, p manage.Plan) error {
		if p.Survivors == nil || !p.Survivors.UnknownMore || len(p.Next.Replicas) != 1 {
			t.Errorf("plan: %+v", p)
		}
		return nil
	}
	ends(t, manage.OutcomeRunning, 3)(c.Reconfigure(ctx, shrinking(""), &device{key: key}))
	conn := testcluster.Dial(t, client.FromCluster(l.Load(1).Cluster, l.ClientKey())) // one survivor convinces no client
	if got := must(conn.Submit(ctx, []byte("d"))).Value; string(got) != "abcd" {
		t.Errorf("the state is %q, want abcd", got)
	}
}

// TestCheckpoint checks that a requested checkpoint includes the last update, and needs a reader.
func TestCheckpoint(t *testing.T) { vtime.Test(t, testCheckpoint) }

func testCheckpoint(t *testing.T) {
	key := newKey()
	l, replicas := running(t, 1, 1, key)
	ctx, c := t.Context(), manage.Cluster{Dir: l.Dir}
	last := must(testcluster.Submit(ctx, replicas[0], []byte("b"))).Ordinal
	if ordinal, err := c.Checkpoint(ctx, nil); err != nil || ordinal < last {
		t.Errorf("checkpoint of ordinal %d (%v), want at least %d", ordinal, err, last)
	}
	ends(t, manage.OutcomeRunning, 2)(c.Reconfigure(ctx, setting("readers=none"), key))
	fails(t, manage.ErrInvalid)(c.Checkpoint(ctx, nil))
	fails(t, manage.ErrInvalid)(c.Checkpoint(ctx, key))
}

// TestBackupAndRestore restores a backup with the signatures of two operators, one replica directory at a time.
func TestBackupAndRestore(t *testing.T) { vtime.Test(t, testBackupAndRestore) }

func testBackupAndRestore(t *testing.T) {
	anna, ben := newKey(), &device{key: newKey()}
	old, _ := running(t, 0, 1, anna)
	ctx, file := t.Context(), filepath.Join(t.TempDir(), "backup")
	taken, err := manage.Cluster{Dir: old.Dir}.Backup(ctx, file, manage.BackupOptions{Key: ben})
	if err != nil {
		t.Fatal(err)
	}
	fails(t, manage.ErrInvalid, fs.ErrExist)(manage.Cluster{Dir: old.Dir}.Backup(ctx, file, manage.BackupOptions{}))
	fails(t, manage.ErrInvalid)(manage.CheckBackup(ctx, file, ""))
	if b, err := manage.CheckBackup(ctx, file, manage.TrustNone); err != nil || b.Trusted || b.Digest != taken.Digest {
		t.Errorf("%+v, %v", b, err)
	}
	fresh := newCluster(t, 1, 2, anna, ben.key)
	damaged := must(os.ReadFile(file))
	damaged[len(damaged)-1] ^= 1
	if err := os.WriteFile(file+".damaged", damaged, 0o600); err != nil {
		t.Fatal(err)
	}
	fails(t, manage.ErrBadBackup)(manage.CheckBackup(ctx, file+".damaged", old.Dir))
	fails(t, manage.ErrUntrusted)(manage.CheckBackup(ctx, file, fresh.Dir))
	fails(t, manage.ErrInvalid, fs.ErrNotExist)(manage.CheckBackup(ctx, file+".missing", old.Dir))

	c := manage.Cluster{Dir: filepath.Join(fresh.Dir, "r1")}
	options := manage.RestoreOptions{Signed: file + ".json"}
	c.Confirm = accept
	fails(t, manage.ErrInvalid)(c.Restore(ctx, file, options, anna)) // without Trust
	fails(t, manage.ErrInvalid, manage.ErrSignatures)(c.Restore(ctx, file, manage.RestoreOptions{Trust: old.Dir}, anna))
	options.Trust = manage.TrustNone
	if r, err := c.Restore(ctx, file, options, anna); err != nil || r.Outcome != manage.OutcomeSigned {
		t.Fatalf("%+v, %v", r, err)
	}
	fails(t, manage.ErrInvalid, manage.ErrSignatures)(c.Restore(ctx, file, options))
	if r, err := c.Restore(ctx, file, options, ben); err != nil || !slices.Equal(r.Replicas, []int{1}) {
		t.Fatalf("%+v, %v", r, err)
	}
	first := start(t, fresh, 1)
	options.Trust = ""
	for n := 2; n <= 4; n++ {
		r, err := manage.Cluster{Dir: filepath.Join(fresh.Dir, fmt.Sprint("r", n))}.Restore(ctx, "", options)
		if err != nil || r.Ordinal != taken.Ordinal || r.SourceID != taken.Cluster.ID {
			t.Fatalf("%+v, %v", r, err)
		}
		start(t, fresh, n)
	}
	wantState(t, first, "b", "ab")
}

func TestRestoreKeepsForwardedPortsLocal(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		key, file := newKey(), filepath.Join(t.TempDir(), "backup")
		old, _ := running(t, 0, 1, key)
		must(manage.Cluster{Dir: old.Dir}.Backup(t.Context(), file, manage.BackupOptions{}))
		fresh := newCluster(t, 0, 1, key)
		own, replica := filepath.Join(fresh.Dir, config.ClusterFile), filepath.Join(fresh.Dir, "r1", config.ClusterFile)
		announced := must(config.LoadCluster(own)).Replicas[0].ClientAddress
		text := strings.Replace(string(must(os.ReadFile(own))), announced+`"`,
			`127.0.0.2:1" # local address; replicas need "`+announced+`"`, 1)
		if err := os.WriteFile(own, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		options := manage.RestoreOptions{Trust: old.Dir, Signed: file + ".json"}
		must(manage.Cluster{Dir: fresh.Dir, Confirm: accept}.Restore(t.Context(), file, options, key))
		if c := must(config.LoadCluster(own)); c.Epoch == 1 || c.Replicas[0].LocalAddress != "127.0.0.2:1" {
			t.Errorf("the operator has epoch %d, with %+v", c.Epoch, c.Replicas[0])
		}
		for _, shared := range []string{replica, options.Signed} {
			if strings.Contains(string(must(os.ReadFile(shared))), "127.0.0.2") {
				t.Errorf("%s has the operator's address", shared)
			}
		}
	})
}

// TestSignedRestoreOfEtcd checks that a replica refuses settings under which prime-etcd would not start, also when the
// authorization comes from an operator whose tool did not check them.
func TestSignedRestoreOfEtcd(t *testing.T) { vtime.Test(t, testSignedRestoreOfEtcd) }

func testSignedRestoreOfEtcd(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	key, file := newKey(), filepath.Join(t.TempDir(), "backup")
	old, fresh := newCluster(t, 0, 1, key), testcluster.New(t, testcluster.Options{Configure: testcluster.Unsigned})
	must(0, manage.InstallOperators(fresh.Dir, operatorsOf(1, key)))
	wantState(t, start(t, old, 1), "prime-etcd snapshot 1", "prime-etcd snapshot 1")
	if _, err := (manage.Cluster{Dir: old.Dir}).Backup(t.Context(), file, manage.BackupOptions{}); err != nil {
		t.Fatal(err)
	}
	from, made := must(backup.Open(file)), must(backup.ReadFolder(fresh.Dir))
	defer from.Close()
	authorization := must(from.Change(made.Cluster, made.Operators, true))
	authorization.Sign(key)
	options := manage.RestoreOptions{Signed: file + ".json", Trust: old.Dir}
	if err := os.WriteFile(options.Signed, authorization.Encode(), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := manage.Cluster{Dir: fresh.Dir}.Restore(t.Context(), file, options)
	if !errors.Is(err, manage.ErrInvalid) || !strings.Contains(err.Error(), "the backup is of prime-etcd") {
		t.Errorf("restore: %v", err)
	}
	if after := must(backup.ReadFolder(fresh.Dir)); after.Cluster.Epoch != 1 {
		t.Errorf("the directory is in epoch %d", after.Cluster.Epoch)
	}
}
