package rejuvenate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/sys/vfs"
)

// trusted is a cluster.toml and the operators.toml next to it.
type trusted struct {
	config.Cluster
	operators *reconfig.Operators // nil if there is no such file
}

func loadTrusted(file string) (trusted, error) {
	cluster, operators, err := clusterdir.Load(file)
	return trusted{cluster, operators}, err
}

// resume continues from the saved files, if they are newer than the operator's.
func (f *Fleet) resume(m *Memory) error {
	f.memory = m
	file := filepath.Join(f.Dir(), Folder, config.ClusterFile)
	if _, err := vfs.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	saved, err := loadTrusted(file)
	switch {
	case err != nil || saved.ID != f.known.ID:
		return err
	case saved.Epoch > f.known.Epoch:
		f.known = saved
	case saved.Digest() != f.known.Digest():
		f.earlier = &saved
	}
	f.known.operators = cmp.Or(f.known.operators, saved.operators)
	return nil
}

// crossCheck refuses an operator's file that contradicts the saved one, because retired keys may have misled the
// command that wrote it. The saved file may lead nowhere, for example after a forced reconfiguration.
func (f *Fleet) crossCheck(ctx context.Context, current *survey.Running) error {
	if f.earlier == nil {
		return nil
	}
	other, err := survey.Find(ctx, f.earlier.Cluster, f.earlier.operators)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		f.Warn(fmt.Sprintf("the scheduler's saved configuration cannot confirm %s; make sure that this file came from "+
			"a trusted source", f.file))
	case other.Digest() != current.Digest():
		return fmt.Errorf("%s and the scheduler's saved copy lead to different configurations (epochs %d and %d); "+
			"unless a forced reconfiguration explains this, the first may be forged: replace it with %s", f.file,
			current.Epoch, other.Epoch, filepath.Join(f.Dir(), Folder, config.ClusterFile))
	}
	f.earlier = nil
	return nil
}

// adopt makes the running configuration the known one. A new epoch is saved first, because the previous file may list
// a key that an evicted intruder still has.
func (f *Fleet) adopt(ctx context.Context, current *survey.Running) error {
	operators, err := f.provenOperators(ctx, current)
	if err != nil {
		return err
	}
	if current.Epoch <= f.known.Epoch {
		f.known.operators = operators
		return nil
	}
	next := trusted{current.Cluster, operators}
	if err := f.save(next); err != nil {
		return err
	}
	f.warnOfMoves(next.Replicas)
	f.known = next
	return nil
}

// provenOperators returns the running operators if the known files or the operator's files prove them. It returns nil
// if neither list any operators.
func (f *Fleet) provenOperators(ctx context.Context, current *survey.Running) (*reconfig.Operators, error) {
	err := current.ProveOperators(ctx, f.known.Cluster, f.known.operators)
	if err == nil {
		return cmp.Or(current.Operators, f.known.operators), nil
	}
	given, loadErr := loadTrusted(f.file)
	switch {
	case loadErr != nil:
		return nil, errors.Join(err, loadErr)
	case given.operators == nil && f.known.operators == nil:
		return nil, nil
	case given.operators == nil:
		return nil, err
	}
	return current.Operators, current.ProveOperators(ctx, given.Cluster, given.operators)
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
