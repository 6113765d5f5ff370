package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/rejuvenate"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
)

// fleet is the replicas of a cluster and what they run on, as an operator reaches them.
type fleet struct {
	g         *globals
	command   string
	dir       string // of the operator's cluster.toml
	known     config.Cluster
	operators *reconfig.Operators // who could sign changes then; nil: not known
	memory    *rejuvenate.Memory
	timeout   rejuvenate.Timeout // for a replica to answer
	proof     config.Proof       // of the running cluster at the last check
}

// find reads the operator's copy of the configuration.
func (w *fleet) find(dir string) (err error) {
	file := clusterdir.File(dir)
	w.dir = filepath.Dir(file)
	return w.read(file)
}

func (w *fleet) read(file string) (err error) {
	w.known, w.operators, err = clusterdir.Load(file)
	return err
}

// remember goes on from the newest configuration that the schedule has seen: years of renewals may lie behind
// it.
func (w *fleet) remember() error {
	file := filepath.Join(w.dir, rejuvenate.Folder, config.ClusterFile)
	if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	newer := fleet{}
	switch err := newer.read(file); {
	case err != nil:
		return err
	case newer.known.ID == w.known.ID && newer.known.Epoch > w.known.Epoch:
		w.known, w.operators = newer.known, newer.operators
	}
	return nil
}

// Look implements rejuvenate.World.
func (w *fleet) Look(ctx context.Context) (rejuvenate.Cluster, error) {
	return w.timeout.Look(func(limit time.Duration) (rejuvenate.Cluster, error) { return w.look(ctx, limit) })
}

func (w *fleet) look(ctx context.Context, limit time.Duration) (rejuvenate.Cluster, error) {
	running, err := survey.FindWithin(ctx, w.known, w.operators, limit)
	if err != nil {
		return rejuvenate.Cluster{}, unanswered(running, err)
	}
	if !feature.KeyRotation.In(running.Rules) {
		return rejuvenate.Cluster{}, usageError(fmt.Errorf("session key rotation requires protocol version 2 or later, but "+
			"this cluster has rules = 1; run prime change rules=%d", config.NewestRules))
	}
	if len(running.Replicas) == 1 {
		return rejuvenate.Cluster{}, usageError(errors.New(
			"cannot rejuvenate the only replica of a cluster: no other replica has its state"))
	}
	if running.Proof == config.ProofBLS && w.proof != config.ProofBLS {
		fmt.Fprintf(w.g.err, "warning: rejuvenation does not replace the key shares of proof = \"bls\", so an attacker who "+
			"collects more than %d over time can stall ordering; run prime change proof=list\n", running.F)
	}
	w.proof = running.Proof
	if running.Epoch > w.known.Epoch {
		w.known, w.operators = running.Cluster, running.Operators
		w.keep()
	}
	said := make([]rejuvenate.Answer, len(running.Members))
	for i, m := range running.Members {
		said[i] = rejuvenate.Answer{State: m.State, Err: m.Err}
	}
	return rejuvenate.Judge(running.Cluster, said)
}

// keep notes the running configuration. Without it the next start only has more to read.
func (w *fleet) keep() {
	err := w.memory.Write(config.ClusterFile, w.known.Encode())
	if err == nil && w.operators != nil {
		err = w.memory.Write(reconfig.OperatorsFile, w.operators.Encode())
	}
	if err != nil {
		w.g.log.Warn("cannot save the current configuration for the schedule", "error", err)
	}
}

// unanswered is why nobody knows how a cluster is, with what each replica has said if too few have said
// anything.
func unanswered(c *survey.Running, err error) error {
	if c == nil || lasting(err) {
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

// lasting reports whether an error stays until somebody corrects the configuration.
func lasting(err error) bool {
	return commandline.IsUsageError(err)
}

// commandEnds is how long a command's output is read after its end: what it has started may go on writing.
const commandEnds = time.Second

// Clean implements rejuvenate.World: it runs the operator's command.
func (w *fleet) Clean(ctx context.Context, r rejuvenate.Replica) error {
	cmd := exec.CommandContext(ctx, "sh", "-c", w.command)
	host, _, _ := net.SplitHostPort(r.PeerAddress)
	cmd.Env = append(os.Environ(), fmt.Sprintf("PRIME_REPLICA=r%d", r.ID), "PRIME_HOST="+host,
		"PRIME_DIR="+w.folder(r.Replica))
	cmd.Stdout, cmd.Stderr = w.g.err, w.g.err // results are for scripts
	cmd.WaitDelay = commandEnds
	// It has a process group of its own: an interrupt at the terminal does not leave a machine half cleaned,
	// and what the command has started ends with it if it takes too long.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	err := cmd.Run()
	if errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return errors.New(err.Error()) // its exit code is not that of prime
	}
	return nil
}

// folder returns the directory of a replica if the operator's directory has it, and otherwise "". A reconfiguration can
// change the replica's ID, so the identity key decides. The name counts only if that directory's key is unreadable.
func (w *fleet) folder(r config.Replica) string {
	named := ""
	for id := 1; id <= group.MaxReplicas; id++ {
		dir, err := filepath.Abs(filepath.Join(w.dir, fmt.Sprint("r", id)))
		if err != nil {
			return ""
		}
		if _, err := os.Stat(filepath.Join(dir, config.NodeFile)); err != nil {
			continue
		}
		if _, _, err := config.FindKey(dir, r); err == nil {
			return dir
		}
		if id != r.ID {
			continue
		}
		if _, err := config.ReadPermanent(filepath.Join(dir, config.KeyFile)); err != nil {
			named = dir
		}
	}
	return named
}
