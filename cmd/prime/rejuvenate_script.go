package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/rejuvenate"
	"github.com/primebft/prime/internal/proto/group"
)

// turnScript is the --command of prime rejuvenate.
type turnScript struct {
	command string
	dir     string // of the operator's cluster.toml
	output  io.Writer
	grace   time.Duration // between SIGTERM and SIGKILL
}

// commandGrace is how long a command may take to clean up after SIGTERM.
const commandGrace = 5 * time.Second

// commandEnds is how long a command's output is read after its end: what it has started may go on writing.
const commandEnds = time.Second

// run runs the command for one replica.
func (s *turnScript) run(ctx context.Context, r rejuvenate.Replica) error {
	current, err := filepath.Abs(filepath.Join(s.dir, rejuvenate.Folder))
	if err != nil {
		return err
	}
	deadline, _ := ctx.Deadline()
	guard, err := startGuard(s.output, deadline, s.grace)
	if err != nil {
		return err
	}
	defer guard.release()
	cmd := guard.command(ctx, s.command)
	host, _, _ := net.SplitHostPort(r.PeerAddress)
	cmd.Env = append(os.Environ(), fmt.Sprintf("PRIME_REPLICA=r%d", r.ID), "PRIME_HOST="+host,
		"PRIME_DIR="+s.folder(r.Replica), "PRIME_CONFIG_DIR="+current)
	err = cmd.Run()
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("%w (too slow, or stopped by a prompt at the terminal)", context.Cause(ctx))
	case err != nil:
		return errors.New(err.Error()) // its exit code is not that of prime
	}
	return nil
}

// folder returns the directory of a replica if the operator's directory has it, and otherwise "". A reconfiguration can
// change the replica's ID, so the identity key decides. The name counts only if that directory's key is unreadable.
func (s *turnScript) folder(r config.Replica) string {
	named := ""
	for id := 1; id <= group.MaxReplicas; id++ {
		dir, err := filepath.Abs(filepath.Join(s.dir, fmt.Sprint("r", id)))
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
