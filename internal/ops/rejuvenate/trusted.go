package rejuvenate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/vfs"
)

// addressesFile is the saved configuration with the scheduler's own addresses, if it has any. They must not be in the
// saved cluster.toml, which the script installs on replicas.
const addressesFile = "addresses.toml"

// trusted is a cluster.toml and the operators.toml next to it.
type trusted struct {
	config.Cluster
	operators *reconfig.Operators // nil if there is no such file
	book      *addressbook.Book
}

func loadTrusted(file string) (trusted, error) {
	cluster, operators, err := clusterdir.Load(file)
	return trusted{cluster, operators, addressbook.New(cluster, nil)}, err
}

// resume continues from the saved files, unless the operator's claim to be newer.
func (f *Fleet) resume(m *Memory) error {
	f.memory = m
	file := filepath.Join(f.Dir(), Folder, config.ClusterFile)
	if _, err := vfs.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	saved, err := loadTrusted(file)
	saved.book = addressbook.New(addressbook.Inherit(saved.Cluster, f.known.Cluster),
		addressbook.Load(filepath.Join(f.Dir(), Folder, addressesFile)))
	switch {
	case err != nil || saved.ID != f.known.ID:
		return err
	case saved.Epoch > f.known.Epoch:
		f.known = saved
	case saved.Digest() == f.known.Digest():
		if !sameConfiguration(saved.Cluster, addressbook.New(f.known.Cluster, saved.book).Announced(f.known.Cluster)) {
			f.Warn(fmt.Sprintf("the addresses in %s are ignored; if you edited them, delete %s", f.file, file))
		}
		f.known = saved
	default:
		f.earlier = &saved
		f.known.operators = cmp.Or(f.known.operators, saved.operators)
	}
	return nil
}

// sameConfiguration also compares the addresses, which the digest does not cover.
func sameConfiguration(a, b config.Cluster) bool {
	return a.Digest() == b.Digest() && len(clusterdir.Differences(a, b)) == 0
}

// crossCheck refuses the operator's file until the saved keys lead to the same configuration, because retired keys may
// have misled the command that wrote it. Silence confirms nothing: the same attacker can block the real replicas.
func (f *Fleet) crossCheck(ctx context.Context, current *survey.Running) error {
	if f.earlier == nil {
		return nil
	}
	other, err := survey.Find(addressbook.With(ctx, f.earlier.book), f.earlier.Cluster, f.earlier.operators)
	if err != nil && current.Epoch > f.earlier.Epoch {
		moved := withAddressesOf(f.earlier.Cluster, f.known.book.Reachable(&current.Cluster).Replicas)
		other, err = survey.Find(addressbook.With(ctx, addressbook.New(moved, nil)), moved, f.earlier.operators)
	}
	saved := filepath.Join(f.Dir(), Folder, config.ClusterFile)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return fmt.Errorf("the replicas in the scheduler's saved copy do not confirm %s, which may be forged; replace it "+
			"with %s, or delete that copy once you have verified the file %s", f.file, saved, reconfig.SeeTrustedFiles)
	case !sameConfiguration(other.Cluster, current.Cluster):
		return fmt.Errorf("%s and the scheduler's saved copy lead to different configurations (epochs %d and %d); "+
			"unless a forced reconfiguration explains this, the first may be forged: replace it with %s", f.file,
			current.Epoch, other.Epoch, saved)
	}
	return nil
}

// withAddressesOf returns c with the client addresses of the replicas that have the same IDs now.
func withAddressesOf(c config.Cluster, now []config.Replica) config.Cluster {
	c.Replicas = slices.Clone(c.Replicas)
	for i := range min(len(c.Replicas), len(now)) {
		c.Replicas[i].ClientAddress = now[i].ClientAddress
	}
	return c
}

// adopt makes the running configuration the known one. A new epoch is saved first, because the previous file may list
// a key that an evicted intruder still has.
func (f *Fleet) adopt(ctx context.Context, current *survey.Running) error {
	operators, err := f.provenOperators(ctx, current)
	if err != nil {
		return err
	}
	if current.Epoch <= f.known.Epoch && f.earlier == nil {
		f.known.Cluster, f.known.operators = current.Cluster, operators // with the announced addresses
		return nil
	}
	reportsOperators := func(m survey.Member) bool { return m.State.Operators != nil }
	if current.Operators == nil && operators != nil && slices.ContainsFunc(current.Members, reportsOperators) {
		return fmt.Errorf("too few replicas agree on the operators of epoch %d", current.Epoch)
	}
	next := trusted{current.Cluster, operators, f.known.book}
	if err := f.save(next); err != nil {
		return err
	}
	f.warnOfMoves(next.Replicas)
	f.known, f.earlier = next, nil
	return nil
}

// provenOperators returns the running operators if the known files or the operator's files prove them, and otherwise
// nil. That is no error, because only a script that rebuilds the data directory needs them.
func (f *Fleet) provenOperators(ctx context.Context, current *survey.Running) (*reconfig.Operators, error) {
	err := current.ProveOperators(ctx, f.known.Cluster, f.known.operators)
	if !errors.Is(err, errkind.ErrInvalid) {
		return cmp.Or(current.Operators, f.known.operators), err
	}
	given, err := loadTrusted(f.file)
	if err != nil {
		return nil, err
	}
	err = current.ProveOperators(ctx, given.Cluster, given.operators)
	if errors.Is(err, errkind.ErrInvalid) {
		return nil, nil
	}
	return current.Operators, err
}

// warnOfMoves reports new identity keys. A move needs no operator's signature, so it may be an intruder's.
func (f *Fleet) warnOfMoves(replicas []config.Replica) {
	for _, r := range replicas {
		for _, was := range f.known.Replicas {
			if bytes.Equal(was.Permanent(), r.Permanent()) && !bytes.Equal(was.DeviceKey, r.DeviceKey) {
				f.Warn(fmt.Sprintf("the device_key of r%d has changed; unless you moved the key, replace the replica", r.ID))
			}
		}
	}
}

// save writes the operators first, because a newer cluster.toml could hide the change that proves them.
func (f *Fleet) save(t trusted) (err error) {
	if t.operators != nil {
		err = f.memory.Write(reconfig.OperatorsFile, t.operators.Encode())
	} else if f.memory.folder != nil { // a script must not install retired operators
		err = vfs.RemoveAll(filepath.Join(f.Dir(), Folder, reconfig.OperatorsFile))
	}
	if err == nil {
		err = f.saveAddresses(t)
	}
	if err == nil {
		err = f.memory.Write(config.ClusterFile, t.Encode())
	}
	if err != nil {
		return fmt.Errorf("cannot save the current configuration: %w; %s must be writable", err,
			filepath.Join(f.Dir(), Folder))
	}
	return nil
}

func (f *Fleet) saveAddresses(t trusted) error {
	announced := t.Encode()
	if own := t.book.Rewrite(announced); !bytes.Equal(own, announced) {
		return f.memory.Write(addressesFile, own)
	}
	if f.memory.folder == nil {
		return nil
	}
	return vfs.RemoveAll(filepath.Join(f.Dir(), Folder, addressesFile))
}
