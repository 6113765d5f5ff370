package backup

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/session"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/sys/vfs"
)

const ordinal = 90

var then = time.Date(2026, 3, 2, 4, 0, 7, 0, time.UTC)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func key(name string, id int) ed25519.PrivateKey {
	seed := sha256.Sum256(fmt.Append(nil, name, id))
	return ed25519.NewKeyFromSeed(seed[:])
}

func public(name string, id int) ed25519.PublicKey { return key(name, id).Public().(ed25519.PublicKey) }

var anna = reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{public("anna", 0)}}

// cluster has four replicas whose keys are named so.
func cluster(keys string) config.Cluster {
	replicas := must(config.Layout(group.MustNew(1, 0), config.BasePort, nil, ""))
	for i := range replicas {
		replicas[i].PublicKey = public(keys, i+1)
	}
	return config.Cluster{Name: "old", ID: [32]byte{1}, Epoch: 3, Rules: config.NewestRules, F: 1,
		Auth: config.AuthReplica, Verification: config.VerificationRule, Proof: config.ProofList,
		Limits: config.DefaultLimits(), Replicas: replicas, Readers: [][32]byte{[32]byte(public("reader", 0))}}
}

// checkpoint is one in small blocks, with the application's state or without.
func checkpoint(t *testing.T, state string) *snapshot.Checkpoint {
	t.Helper()
	l := config.DefaultLimits()
	limits := core.Limits{Sessions: l.Sessions, SessionWindow: l.SessionWindow}
	s := effect.State{Ordinal: ordinal, Time: then.UnixNano(), Vector: make(wire.Vector, 4),
		Sessions: session.New(limits.SessionLimits(4)).AppendState(nil)}
	head := binary.LittleEndian.AppendUint64([]byte{1, byte(min(len(state), 1))}, ordinal)
	head = append(binary.LittleEndian.AppendUint32(head, 1), make([]byte, 32)...)
	store := must(snapshot.Open(snapshot.Options{Dir: "c", Disk: snapshot.NewMemory(1 << 20), BlockSize: merkle.MinSize}))
	w := must(store.Begin(ordinal))
	must(w.Write(s.Append(head)))
	must(0, w.EndHead())
	must(w.Write([]byte(strings.Repeat(state, 300))))
	must(w.Commit())
	return must(store.Get(ordinal))
}

// said is what replicas with such keys answer.
func said(c config.Cluster, keys string, from *snapshot.Checkpoint, ids ...int) (all []answer) {
	a := reconfig.Attestation{Ordinal: ordinal, Digest: from.Digest(), Form: reconfig.FormOf(c)}
	for _, id := range ids {
		all = append(all, answer{replica: id, Attested: operator.Attested{Form: a.Form, Signature: a.Sign(key(keys, id), c)}})
	}
	return all
}

func encoded(t *testing.T, d *description, c *snapshot.Checkpoint) []byte {
	t.Helper()
	var b bytes.Buffer
	must(0, write(t.Context(), &b, d, c))
	return b.Bytes()
}

// checked is a backup with these bytes, and what is wrong with it.
func checked(t *testing.T, dir string, b []byte) (*File, error) {
	t.Helper()
	path := filepath.Join(dir, "backup")
	must(0, os.WriteFile(path, b, 0o600))
	f, err := Open(path)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = f.Close() })
	return f, f.Check(t.Context())
}

// genuine is a backup that r1 and r2 of a cluster have signed.
func genuine(t *testing.T, c config.Cluster, keys, state string, changes ...json.RawMessage) *File {
	t.Helper()
	from := checkpoint(t, state)
	d := prove(c, targetOf(from), said(c, keys, from, 1, 2))
	d.Changes = changes
	return must(checked(t, t.TempDir(), encoded(t, d, from)))
}

// TestDamagedFiles: wherever a bit falls, or the file ends, that is found.
func TestDamagedFiles(t *testing.T) {
	t.Parallel()
	dir, c, from := t.TempDir(), cluster("r"), checkpoint(t, "state")
	whole := encoded(t, prove(c, targetOf(from), said(c, "r", from, 1, 3)), from)
	if f, err := checked(t, dir, whole); err != nil || !f.Time.Equal(then) || !slices.Equal(f.Signers, []int{1, 3}) {
		t.Fatalf("%+v, %v", f, err)
	}
	for at := 0; at < len(whole); at += min(at+1, 29) {
		flipped := slices.Clone(whole)
		flipped[at] ^= 0x10
		for what, b := range map[string][]byte{"a bit": flipped, "the end": whole[:at]} {
			if _, err := checked(t, dir, b); !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrOther) {
				t.Errorf("%s at %d: %v", what, at, err)
			}
		}
	}
	if _, err := checked(t, dir, append(slices.Clone(whole), 0)); !errors.Is(err, ErrDamaged) {
		t.Errorf("a byte more: %v", err)
	}
	whole[len(whole)-1]++
	if _, err := checked(t, dir, whole); err == nil || !strings.Contains(err.Error(), "block 4 of 4") {
		t.Errorf("the last byte: %v", err)
	}
	if _, err := Open(dir); !errors.Is(err, ErrOther) {
		t.Errorf("a folder: %v", err)
	}
}

// TestForgedFiles: files that are whole, and not what f+1 replicas have signed.
func TestForgedFiles(t *testing.T) {
	t.Parallel()
	c, from := cluster("r"), checkpoint(t, "state")
	edit := func(change func(*config.Cluster)) func(*description) {
		other := c
		change(&other)
		return func(d *description) { d.Cluster = string(other.Encode()) }
	}
	for name, forge := range map[string]func(*description){
		"no signature":      func(d *description) { d.Signatures = nil },
		"f signatures":      func(d *description) { d.Signatures = d.Signatures[:1] },
		"one signs twice":   func(d *description) { d.Signatures[1] = d.Signatures[0] },
		"in another's name": func(d *description) { d.Signatures[1] = signature{2, d.Signatures[0].Signature} },
		"no replica":        func(d *description) { d.Signatures[1].Replica = 5 },
		"a short signature": func(d *description) { d.Signatures[1].Signature = []byte{1} },
		"another form":      func(d *description) { d.Form.Sessions++ },
		"another epoch":     edit(func(c *config.Cluster) { c.Epoch++ }),
		"another cluster":   edit(func(c *config.Cluster) { c.ID[1]++ }),
		"more clients":      edit(func(c *config.Cluster) { c.AnyClient = true }),
	} {
		d := prove(c, targetOf(from), said(c, "r", from, 1, 2))
		forge(d)
		if _, err := checked(t, t.TempDir(), encoded(t, d, from)); !errors.Is(err, ErrUnproven) {
			t.Errorf("%s: %v", name, err)
		}
	}
	d := prove(c, targetOf(from), said(c, "r", from, 1, 2))
	if _, err := checked(t, t.TempDir(), encoded(t, d, checkpoint(t, "other"))); !errors.Is(err, ErrUnproven) {
		t.Errorf("another state: %v", err)
	}
	if d := prove(c, targetOf(from), slices.Concat(said(c, "r", from, 1, 1), said(c, "x", from, 2))); d != nil {
		t.Errorf("one replica twice and a stranger prove %+v", d)
	}
}

// TestTrust: a backup is believed for keys that somebody trusts, or for the changes that lead from them to its own.
func TestTrust(t *testing.T) {
	t.Parallel()
	trusted := cluster("r")
	trusted.Rules = 7 // its backups may have no rosters
	later := trusted
	later.Epoch++
	if err := genuine(t, later, "r", "state").Trust(trusted, nil); err != nil {
		t.Errorf("the same keys in another epoch: %v", err)
	}
	later = cluster("x")
	later.Rules = trusted.Rules
	later.Epoch++
	change := func(signer string) json.RawMessage {
		d := must(reconfig.NewDocument(reconfig.Change{Cluster: trusted.ID, Epoch: later.Epoch, Before: trusted.Digest(),
			Next: later, Until: then, Operators: anna}))
		d.Sign(key(signer, 0))
		return d.Encode()
	}
	later.Replicas[2], later.Replicas[3] = trusted.Replicas[2], trusted.Replicas[3]
	later.Replicas[1] = trusted.Replicas[1]
	later = must(reconfig.ParseDocument(change("anna"))).Change.Next
	signed := func(changes ...json.RawMessage) *File { // by a new key and an old one
		from := checkpoint(t, "state")
		d := prove(later, targetOf(from), append(said(later, "x", from, 1), said(later, "r", from, 2)...))
		d.Changes = changes
		return must(checked(t, t.TempDir(), encoded(t, d, from)))
	}
	if err := signed(change("anna")).Trust(trusted, &anna); err != nil {
		t.Errorf("a change that operators have signed: %v", err)
	}
	unreadable := bytes.Replace(change("anna"), []byte(`"next": "`), []byte(`"next": "[`), 1)
	other := trusted
	other.ID[1]++
	for name, err := range map[string]error{
		"keys of the forger":     genuine(t, cluster("x"), "x", "state").Trust(trusted, &anna),
		"another cluster":        genuine(t, other, "r", "state").Trust(trusted, &anna),
		"f trusted keys":         signed().Trust(trusted, &anna),
		"a stranger's change":    signed(change("eve")).Trust(trusted, &anna),
		"operators are unknown":  signed(change("anna")).Trust(trusted, nil),
		"a change that is none":  signed(unreadable).Trust(trusted, &anna),
		"a change to other keys": genuine(t, cluster("x"), "x", "state", change("anna")).Trust(trusted, &anna),
	} {
		if !errors.Is(err, ErrUntrusted) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestWholeOrNotThere: nothing gets the name that is no backup, and no file loses it.
func TestWholeOrNotThere(t *testing.T) {
	t.Parallel()
	path, c := filepath.Join(t.TempDir(), "backup"), cluster("r")
	take := func(state string) error {
		from := checkpoint(t, state)
		d := prove(c, targetOf(from), said(c, "r", from, 1, 2))
		return keep(t.Context(), path, filepath.Join(t.TempDir(), "new"), d, from)
	}
	if err := take(""); !errors.Is(err, ErrNoSnapshots) {
		t.Errorf("an application without snapshots: %v", err)
	}
	if err := take("state"); err != nil {
		t.Fatal(err)
	}
	first := must(os.ReadFile(path))
	if err := take("other"); !errors.Is(err, fs.ErrExist) || !bytes.Equal(must(os.ReadFile(path)), first) {
		t.Errorf("a second one: %v", err)
	}
}

// fresh is the folder of the only replica of a new cluster.
func fresh(t *testing.T, mode config.StorageMode) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "new")
	own, _ := config.PresetLocal.Node()
	own.Storage.Mode = mode
	must(config.Create(dir, config.Cluster{Name: "new", Auth: config.AuthReplica, Limits: config.DefaultLimits(),
		Replicas: must(config.Layout(group.MustNew(0, 0), config.BasePort, nil, ""))}, own))
	dir = filepath.Join(dir, "r1")
	must(0, os.WriteFile(filepath.Join(dir, reconfig.OperatorsFile), anna.Encode(), 0o600))
	return dir
}

// TestRestore: only where nothing is lost by it, and only what operators have signed. It can be repeated.
func TestRestore(t *testing.T) {
	t.Parallel()
	from := genuine(t, cluster("r"), "r", "state")
	restore := func(dir, signer string, named, given *File) error {
		folder := must(ReadFolder(dir))
		d := must(named.Change(folder.Cluster, anna, false))
		d.Sign(key(signer, 0))
		return folder.Restore(t.Context(), d, given)
	}
	refused := func(err error, says string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("no %q in: %v", says, err)
		}
	}
	dir := fresh(t, config.StorageDurable)
	refused(restore(dir, "eve", from, from), "is not an operator")
	for _, given := range []*File{nil, from, from} {
		if err := restore(dir, "anna", from, given); err != nil {
			t.Fatal(err)
		}
	}
	c := must(config.Load(dir)).Cluster
	if c.Epoch != 4 || c.Name != "new" || c.F != 0 || len(c.Readers) != 1 || c.Survivors != from.Manifest.Digest() ||
		len(must(filepath.Glob(filepath.Join(dir, checkpoints.Directory, "*.*")))) != 1 {
		t.Errorf("%+v", c)
	}
	other := genuine(t, cluster("r"), "r", "other")
	refused(restore(dir, "anna", other, other), "with other settings, has been restored here")
	refused(restore(fresh(t, config.StorageEphemeral), "anna", from, from), "an ephemeral replica")
	dir = fresh(t, config.StorageDurable)
	used := must(config.Load(dir))
	if d := must(from.Change(used.Cluster, anna, true)); len(d.Change.Next.Readers) != 0 {
		t.Errorf("with its own settings: %+v", d.Change.Next)
	}
	started := func(record func(*datadir.Dir) error) {
		d := must(datadir.Open(dir))
		must(0, errors.Join(d.Mark(used, 1), d.KeepStarted(used), record(d), d.Close()))
	}
	started(func(d *datadir.Dir) error { return d.SetUsage(datadir.Usage{First: 1, Way: "engine"}) })
	refused(restore(dir, "anna", from, from), "its cluster has already run")
	started(func(d *datadir.Dir) error { return errors.Join(d.SetUsage(datadir.Usage{}), d.Admit(used, 1)) })
	refused(restore(dir, "anna", from, from), "its cluster has already run")
	_, err := from.Change(from.Cluster, anna, false)
	refused(err, "this same cluster")

	// A replica that was started but has not voted is restored, also if the disk first fails from any write on.
	for good, done := 0, false; !done; good++ {
		dir = fresh(t, config.StorageDurable)
		used = must(config.Load(dir))
		started(func(*datadir.Dir) error { return nil })
		var writes atomic.Int32
		stop := vfs.Intercept(dir, func(op vfs.Op) (func(), error) {
			if op.Kind.Mutates() && int(writes.Add(1)) > good && !testing.Short() {
				return nil, syscall.EIO
			}
			return nil, nil
		})
		done = restore(dir, "anna", from, from) == nil
		stop()
		if err := errors.Join(restore(dir, "anna", from, from), must(config.Load(dir)).CheckStarted()); err != nil {
			t.Fatalf("after %d writes: %v", good, err)
		}
	}
}
