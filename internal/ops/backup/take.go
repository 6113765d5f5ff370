package backup

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/rpc/evidence"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/choice"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

const (
	askTime   = 5 * time.Second        // for a replica to sign
	chainTime = 3 * time.Minute        // for one to tell its changes
	again     = 200 * time.Millisecond // after a checkpoint that too few replicas have signed
	mostTries = 50                     // of those
)

// Options are how a backup is taken.
type Options struct {
	Cluster config.Cluster // of the epoch that runs, or an earlier one
	Since   uint32         // the backup gets the changes after this epoch, for those who trust its configuration
	Key     crypto.Signer  // of a reader
	// Fresh waits for a checkpoint that has everything which any client was told before. Otherwise it is the newest.
	Fresh    bool
	Progress func(transfer.Progress) // is told how far the checkpoint has come; may be nil
	Log      *slog.Logger
}

// Take writes a backup of a running cluster to a new file, which is whole or not there. Meanwhile the checkpoint is in
// a folder beside it. The error is fs.ErrExist if there is such a file.
func Take(ctx context.Context, path string, o Options) error {
	if _, err := vfs.Lstat(path); err == nil {
		return fmt.Errorf("%s: %w", path, fs.ErrExist)
	}
	work, err := vfs.MkdirTempMode(filepath.Dir(path), "."+filepath.Base(path)+".new-", 0o700|vfs.KeepOwner)
	if err != nil {
		return fmt.Errorf("cannot create %s: %s", path, fsutil.Reason(err))
	}
	defer vfs.RemoveAll(work)
	store, err := snapshot.Open(snapshot.Options{Dir: filepath.Join(work, "checkpoints")})
	if err != nil {
		return err
	}
	defer store.Close()
	if err := o.possible(ctx); err != nil {
		return err
	}
	c, d, err := o.fetch(ctx, store)
	if err != nil {
		return err
	}
	return keep(ctx, path, filepath.Join(work, "backup"), d, c)
}

// possible says why the cluster cannot be backed up, before anybody waits for a checkpoint.
func (o *Options) possible(ctx context.Context) error {
	g, err := o.Cluster.Group()
	if err != nil {
		return err
	}
	if err := o.enabled(); err != nil {
		return err
	}
	able, without := 0, 0
	for _, s := range o.attest(ctx, 0) {
		switch {
		case s.err != nil:
		case s.Snapshots:
			able++
		default:
			without++
		}
	}
	switch {
	case able >= g.OneCorrect():
	case without >= g.OneCorrect():
		return fmt.Errorf("%w; an application in a separate process must be attached", ErrNoSnapshots)
	}
	return nil
}

// fetch gets a checkpoint, the signatures of f+1 replicas under it, and the history up to their epoch.
func (o *Options) fetch(ctx context.Context, store *snapshot.Store) (*snapshot.Checkpoint, *description, error) {
	var c *snapshot.Checkpoint
	var d *description
	err := o.repeat(ctx, func(least uint64) (ordinal uint64, proven bool, err error) {
		if c != nil {
			if err := store.Keep(c.Manifest().Ordinal); err != nil { // what the next one has of it need not come again
				return 0, false, err
			}
		}
		if c, d, err = o.fetchOnce(ctx, store, least); err != nil {
			return 0, false, err
		}
		return c.Manifest().Ordinal, d != nil, nil
	})
	return c, d, err
}

// repeat has checkpoints fetched until one is proven. What has passed a barrier says how new the others have to be:
// another barrier would wait for another checkpoint, perhaps for an hour, whenever signatures come late.
func (o *Options) repeat(ctx context.Context, once func(least uint64) (ordinal uint64, proven bool, err error)) error {
	least := uint64(0)
	for try := 1; ; try++ {
		ordinal, proven, err := once(least)
		if err != nil || proven {
			return err
		}
		if o.Fresh && least == 0 {
			least = ordinal
		}
		if try == mostTries {
			return fmt.Errorf("too few replicas signed their checkpoints, most recently that of ordinal %d: check with prime "+
				"status whether they are running", ordinal)
		}
		o.Log.Debug("too few replicas signed a checkpoint; fetching the next one", "ordinal", ordinal)
		if chans.Sleep(ctx, again) != nil {
			return context.Cause(ctx)
		}
	}
}

// fetchOnce is one try of fetch. There is no description if too few replicas have signed.
func (o *Options) fetchOnce(ctx context.Context, store *snapshot.Store,
	least uint64) (*snapshot.Checkpoint, *description, error) {
	ctx, cancel := context.WithCancel(ctx)
	early, requests := &early{ctx: ctx, o: *o}, newRequester(ctx, o)
	defer early.asking.Wait()
	defer cancel()
	c, running, err := reader.Checkpoint(requests.ctx, reader.CheckpointOptions{Cluster: o.Cluster, Key: o.Key,
		Store: store, Fresh: o.Fresh && least == 0, Least: least, Log: o.Log, Behind: requests.ask,
		Progress: o.Progress, Certify: early.ask, Certified: early.signed})
	if requests.stop(); err != nil {
		return nil, nil, requests.explain(err)
	}
	early.asking.Wait()
	o.Cluster = running
	t := targetOf(c)
	if early.signed(t) {
		return c, early.proof, nil
	}
	if early.target != t {
		early.said = nil
	}
	d := prove(running, t, append(early.said, o.attest(ctx, t.Ordinal)...))
	if d != nil {
		o.addHistory(ctx, d)
	}
	return c, d, nil
}

func targetOf(c *snapshot.Checkpoint) transfer.Target {
	return transfer.Target{Ordinal: c.Manifest().Ordinal, Digest: c.Digest()}
}

// answer is what a replica has said of a checkpoint.
type answer struct {
	operator.Attested
	replica int
	err     error
}

// attest asks all replicas at once to sign the checkpoint of an ordinal. All are heard, because a signature more may be
// one more by a key that somebody trusts.
func (o *Options) attest(ctx context.Context, ordinal uint64) []answer {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	replicas := o.Cluster.Replicas
	quorum := choice.AtLeast(len(replicas)-o.Cluster.F-o.Cluster.K, func(a answer) bool { return a.err == nil })
	return choice.All(ctx, operator.Names(replicas), quorum, func(ctx context.Context, i int) answer {
		r := replicas[i]
		c, err := operator.Dial(ctx, r.ClientAddress, r.PublicKey, o.Key)
		if err != nil {
			return answer{replica: r.ID, err: err}
		}
		defer c.Close()
		attested, err := c.Attest(ctx, ordinal)
		return answer{attested, r.ID, err}
	})
}

// early asks for the signatures and the history while a checkpoint arrives. By the end of the transfer, the replicas
// may have removed the checkpoint, or left its epoch.
type early struct {
	ctx    context.Context
	o      Options
	asking sync.WaitGroup

	mu     sync.Mutex
	busy   bool            // a goroutine is asking
	target transfer.Target // of said and proof
	said   []answer        // the last signature of each replica
	proof  *description    // nil until f+1 replicas have signed
}

// ask asks again, until f+1 replicas have signed.
func (e *early) ask(running config.Cluster, t transfer.Target) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.busy || e.target == t && e.proof != nil {
		return
	}
	if e.busy = true; e.target != t {
		e.target, e.said, e.proof = t, nil, nil
	}
	o := e.o
	o.Cluster = running
	e.asking.Go(func() {
		said := slices.DeleteFunc(o.attest(e.ctx, t.Ordinal), func(a answer) bool { return a.Signature == nil })
		e.mu.Lock()
		e.said = append(slices.DeleteFunc(e.said, func(old answer) bool {
			return slices.ContainsFunc(said, func(a answer) bool { return a.replica == old.replica })
		}), said...)
		d := prove(running, t, e.said)
		e.proof, e.busy = d, d != nil
		e.mu.Unlock()
		if d != nil {
			o.addHistory(e.ctx, d) // nobody reads d before asking.Wait has returned
			e.mu.Lock()
			defer e.mu.Unlock()
			e.busy = false
		}
	})
}

// signed reports whether f+1 replicas have signed a checkpoint.
func (e *early) signed(t transfer.Target) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.target == t && e.proof != nil
}

// prove describes a checkpoint by what f+1 replicas have signed alike; nil if they have not.
func prove(cluster config.Cluster, t transfer.Target, said []answer) *description {
	g, err := cluster.Group()
	if err != nil {
		return nil
	}
	type vote struct {
		replica int
		form    reconfig.Form
	}
	counted, signed := map[vote]bool{}, map[reconfig.Form][]signature{}
	for _, s := range said {
		a := reconfig.Attestation{Ordinal: t.Ordinal, Digest: t.Digest, Form: s.Form}
		if v := (vote{s.replica, s.Form}); !counted[v] && a.Signed(cluster, s.replica, s.Signature) {
			counted[v], signed[s.Form] = true, append(signed[s.Form], signature{s.replica, s.Signature})
		}
	}
	for form, all := range signed {
		if len(all) >= g.OneCorrect() {
			return &description{Cluster: string(cluster.Encode()), Form: form, Signatures: all}
		}
	}
	return nil
}

// addHistory adds the evidence for verifiers that trust an earlier epoch. A backup is valid without it.
func (o *Options) addHistory(ctx context.Context, d *description) {
	ctx, cancel := context.WithTimeout(ctx, chainTime)
	defer cancel()
	c, since := &o.Cluster, max(o.Since, 1)
	after := since // releases that know no rosters need the changes
	if feature.ProvenMembers.In(c.Rules) {
		after = c.Epoch
	}
	e := evidence.Fetch(ctx, c, after, o.Key)
	if e.RostersFrom > 1 && after > 1 { // changes may bridge the gap
		if more := evidence.Fetch(ctx, c, 1, o.Key); more.ChangesFrom < e.ChangesFrom {
			e.Changes, e.ChangesFrom = more.Changes, more.ChangesFrom
		}
	}
	if from := e.From(); from > since {
		o.Log.Warn("the backup lacks the cluster's reconfiguration history: to verify it, trust a cluster.toml of the "+
			"backup's own epoch", "since", o.Since, "epoch", c.Epoch, "complete_from", from)
	}
	d.Cluster = e.Annotate(c)
	for _, change := range e.Changes {
		d.Changes = append(d.Changes, change.Encode())
	}
}

// keep writes a backup to a file, and gives that its name when it is durable and has been read again.
func keep(ctx context.Context, path, temporary string, d *description, c *snapshot.Checkpoint) error {
	file, err := vfs.OpenWith(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600) // it has all that the cluster knows
	if err != nil {
		return err
	}
	if err := errors.Join(write(ctx, file, d, c), file.Sync(), file.Close()); err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	f, err := Open(temporary)
	if errors.Is(err, ErrNoSnapshots) {
		return ErrNoSnapshots
	}
	if err != nil {
		return err
	}
	if err := errors.Join(f.Check(ctx), f.Close()); err != nil {
		return err
	}
	if err := vfs.Link(temporary, path); err != nil { // which replaces nothing, but not all file systems have links
		if _, err := vfs.Lstat(path); err == nil {
			return fmt.Errorf("%s: %w", path, fs.ErrExist)
		}
		if err := vfs.Rename(temporary, path); err != nil {
			return err
		}
	}
	return fsutil.SyncFolder(filepath.Dir(path))
}
