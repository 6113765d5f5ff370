package rejuvenate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Fleet is the World of a real cluster. It queries the replicas, and keeps the current cluster.toml and operators.toml
// in Folder, from which the operator's script installs them.
type Fleet struct {
	Script func(context.Context, Replica) error // rejuvenates one replica
	Warn   func(text string)

	dir       string // of the operator's cluster.toml
	known     config.Cluster
	operators *reconfig.Operators // the newest trusted ones; nil if there are none
	memory    *Memory
	timeout   Timeout
	proof     config.Proof // of the running cluster at the last check
}

// LoadFleet reads the operator's files. path is a cluster directory or a cluster.toml. Set Script and Warn, and then
// call Open or Read.
func LoadFleet(path string) (*Fleet, error) {
	file := clusterdir.File(path)
	known, operators, err := clusterdir.Load(file)
	if err != nil {
		return nil, err
	}
	return &Fleet{dir: filepath.Dir(file), known: known, operators: operators}, nil
}

// Dir returns the operator's directory.
func (f *Fleet) Dir() string { return f.dir }

// Name returns the cluster's name.
func (f *Fleet) Name() string { return f.known.Name }

// Open locks and loads the scheduler's state. The caller must close the result.
func (f *Fleet) Open() (*Memory, error) {
	m, err := Open(f.dir, f.known)
	if err != nil {
		return nil, err
	}
	if err := f.resume(m); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

// Read is Open for a dry run, which locks and saves nothing.
func (f *Fleet) Read() (*Memory, error) {
	m, err := Read(f.dir, f.known)
	if err != nil {
		return nil, err
	}
	return m, f.resume(m)
}

// resume continues from the saved configuration, if that is newer than the operator's.
func (f *Fleet) resume(m *Memory) error {
	f.memory = m
	file := filepath.Join(f.dir, Folder, config.ClusterFile)
	if _, err := vfs.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	saved, operators, err := clusterdir.Load(file)
	if err == nil && saved.ID == f.known.ID && saved.Epoch > f.known.Epoch {
		f.known, f.operators = saved, operators
	}
	return err
}

// Look implements World.
func (f *Fleet) Look(ctx context.Context) (Cluster, error) {
	return f.timeout.Look(func(limit time.Duration) (Cluster, error) { return f.look(ctx, limit) })
}

func (f *Fleet) look(ctx context.Context, limit time.Duration) (Cluster, error) {
	current, err := survey.FindWithin(ctx, f.known, f.operators, limit)
	if err != nil {
		return Cluster{}, unanswered(current, err)
	}
	if !feature.KeyRotation.In(current.Rules) {
		return Cluster{}, errkind.Invalid(fmt.Errorf("session key rotation requires protocol version 2 or later, but "+
			"this cluster has rules = 1; run prime change rules=%d", config.NewestRules))
	}
	if len(current.Replicas) == 1 {
		return Cluster{}, errkind.Invalid(errors.New(
			"cannot rejuvenate the only replica of a cluster: no other replica has its state"))
	}
	if current.Proof == config.ProofBLS && f.proof != config.ProofBLS {
		f.Warn(fmt.Sprintf("rejuvenation does not replace the key shares of proof = \"bls\", so an attacker who "+
			"collects more than %d over time can stall ordering; run prime change proof=list", current.F))
	}
	f.proof = current.Proof
	if current.Epoch > f.known.Epoch {
		f.known, f.operators = current.Cluster, current.Operators
		if err := f.save(); err != nil {
			return Cluster{}, err
		}
	}
	said := make([]Answer, len(current.Members))
	for i, m := range current.Members {
		said[i] = Answer{State: m.State, Err: m.Err}
	}
	return Judge(current.Cluster, said)
}

// Clean implements World. It runs the script only after saving the files that the script installs.
func (f *Fleet) Clean(ctx context.Context, r Replica) error {
	if err := f.save(); err != nil {
		return err
	}
	return f.Script(ctx, r)
}

func (f *Fleet) save() error {
	err := f.memory.Write(config.ClusterFile, f.known.Encode())
	if err == nil && f.operators != nil {
		err = f.memory.Write(reconfig.OperatorsFile, f.operators.Encode())
	}
	return err
}

// unanswered replaces the error of a survey with each replica's error, if too few replicas have responded.
func unanswered(c *survey.Running, err error) error {
	if c == nil || errors.Is(err, errkind.ErrInvalid) {
		return err
	}
	var silent []string
	for _, m := range c.Members {
		if m.Err != nil {
			silent = append(silent, fmt.Sprintf("r%d: %v", m.ID, m.Err))
		}
	}
	if len(c.Members)-len(silent) > c.F {
		return err
	}
	return fmt.Errorf("too few replicas reported the current configuration: %s", strings.Join(silent, "; "))
}
