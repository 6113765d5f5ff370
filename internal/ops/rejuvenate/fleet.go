package rejuvenate

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sys/errkind"
)

// Fleet is the World of a real cluster. It queries the replicas, and keeps the current cluster.toml and operators.toml
// in Folder, from which the operator's script installs them.
type Fleet struct {
	Script func(context.Context, Replica) error // rejuvenates one replica
	Warn   func(text string)

	file    string   // the operator's cluster.toml
	known   trusted  // the newest files
	earlier *trusted // the saved files, until they have confirmed the operator's
	memory  *Memory
	timeout Timeout
	warned  []string // the weaknesses at the last check
}

// LoadFleet reads the operator's files. path is a cluster directory or a cluster.toml. Set Script and Warn, and then
// call Open or Read.
func LoadFleet(path string) (*Fleet, error) {
	file := clusterdir.File(path)
	known, err := loadTrusted(file)
	if err != nil {
		return nil, err
	}
	return &Fleet{file: file, known: known}, nil
}

// Dir returns the operator's directory.
func (f *Fleet) Dir() string { return filepath.Dir(f.file) }

// Name returns the cluster's name.
func (f *Fleet) Name() string { return f.known.Name }

// Open locks and loads the scheduler's state. The caller must close the result.
func (f *Fleet) Open() (*Memory, error) {
	m, err := Open(f.Dir(), f.known.Cluster)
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
	m, err := Read(f.Dir(), f.known.Cluster)
	if err != nil {
		return nil, err
	}
	return m, f.resume(m)
}

// Look implements World.
func (f *Fleet) Look(ctx context.Context) (Cluster, error) {
	return f.timeout.Look(func(limit time.Duration) (Cluster, error) { return f.look(ctx, limit) })
}

func (f *Fleet) look(ctx context.Context, limit time.Duration) (Cluster, error) {
	ctx = addressbook.With(ctx, f.known.book)
	current, err := survey.FindWithin(ctx, f.known.Cluster, f.known.operators, limit)
	if err != nil {
		return Cluster{}, unanswered(current, err)
	}
	if current.LocalAddress != nil {
		return Cluster{}, current.LocalAddress
	}
	if !feature.KeyRotation.In(current.Rules) {
		return Cluster{}, errkind.Invalid(fmt.Errorf("session key rotation requires protocol version 2 or later, but "+
			"this cluster has rules = 1; run prime change rules=%d", config.NewestRules))
	}
	if len(current.Replicas) == 1 {
		return Cluster{}, errkind.Invalid(errors.New(
			"cannot rejuvenate the only replica of a cluster: no other replica has its state"))
	}
	if err := f.crossCheck(ctx, current); err != nil {
		return Cluster{}, err
	}
	if err := f.adopt(ctx, current); err != nil {
		return Cluster{}, err
	}
	f.warnOfWeaknesses()
	said := make([]Answer, len(current.Members))
	for i, m := range current.Members {
		said[i] = Answer{State: m.State, Err: m.Err}
	}
	return Judge(current.Cluster, said)
}

// Clean implements World. It runs the script only after saving the files that the script installs.
func (f *Fleet) Clean(ctx context.Context, r Replica) error {
	if err := f.save(f.known); err != nil {
		return err
	}
	return f.Script(ctx, r)
}

// warnOfWeaknesses reports once why rejuvenation would not evict an intruder.
func (f *Fleet) warnOfWeaknesses() {
	var found, inFiles []string
	for _, r := range f.known.Replicas {
		if len(r.DeviceKey) == 0 {
			inFiles = append(inFiles, fmt.Sprint("r", r.ID))
		}
	}
	if len(inFiles) > 0 {
		found = append(found, fmt.Sprintf("the identity key is in a file at %s, so an intruder who copies it can "+
			"impersonate the replica after its rejuvenation; move it to a hardware device with prime recover --device, "+
			"and archive the new replica.key before the replica's next turn", strings.Join(inFiles, " ")))
	}
	if f.known.Proof == config.ProofBLS {
		found = append(found, fmt.Sprintf("rejuvenation does not replace the key shares of proof = \"bls\", so an "+
			"attacker who collects more than %d over time can stall ordering; run prime change proof=list", f.known.F))
	}
	if f.known.operators == nil {
		found = append(found, fmt.Sprintf("cannot verify the operators, so the command cannot install %s; put a "+
			"current, trusted copy into %s", reconfig.OperatorsFile, f.Dir()))
	}
	for _, text := range found {
		if !slices.Contains(f.warned, text) {
			f.Warn(text)
		}
	}
	f.warned = found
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
