// Package worker runs the child processes of a benchmark, one for each replica of a cluster that is never started. A
// worker reads JSON orders from its standard input until that ends, and writes JSON answers to its standard output.
package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/ports"
)

// Answer is a line of a worker's output. Failure is empty if the order succeeded.
type Answer interface{ Failure() string }

// Process is a worker with orders of type O and answers of type A.
type Process[O any, A Answer] struct {
	ID      int
	command []string
	cmd     *exec.Cmd
	stdin   io.WriteCloser
	answers *json.Decoder
	stderr  strings.Builder
}

// Cluster is the workers of all replicas, in the order of their IDs.
type Cluster[O any, A Answer] []*Process[O, A]

// Start creates a cluster in dir, and runs command for each replica, with that replica's directory as the last
// argument. The workers are killed when ctx ends.
func Start[O any, A Answer](ctx context.Context, dir string, g group.Group, auth config.Auth, limits config.Limits,
	command []string) (c Cluster[O, A], err error) {
	base, err := ports.Reserve(2 * g.N())
	if err != nil {
		return nil, err
	}
	members, err := config.Layout(g, base, nil, "")
	if err != nil {
		return nil, err
	}
	if _, err = config.Create(dir, config.Cluster{
		Name: config.DefaultName, F: g.F(), K: g.K(), Auth: auth, AnyClient: true, Limits: limits, Replicas: members,
		AllowReplicaUpdates: true,
	}, config.Local()); err != nil {
		return nil, err
	}
	for id := 1; id <= g.N(); id++ {
		p := &Process[O, A]{ID: id, command: append(slices.Clone(command), filepath.Join(dir, "r"+strconv.Itoa(id)))}
		if err := p.start(ctx); err != nil {
			return nil, c.Abort(fmt.Errorf("cannot start process %d: %w", id, err))
		}
		c = append(c, p)
	}
	return c, nil
}

func (p *Process[O, A]) start(ctx context.Context) error {
	cmd := procs.Child(exec.CommandContext(ctx, p.command[0], p.command[1:]...))
	cmd.Stderr = &p.stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err == nil {
		p.cmd, p.stdin, p.answers = cmd, stdin, json.NewDecoder(stdout)
	}
	return err
}

// Restart kills the worker and starts it again.
func (p *Process[O, A]) Restart(ctx context.Context) error {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
	return p.wrap(p.start(ctx))
}

// Send writes an order.
func (p *Process[O, A]) Send(order O) error { return p.wrap(json.NewEncoder(p.stdin).Encode(order)) }

// Receive reads the next answer.
func (p *Process[O, A]) Receive() (a A, err error) {
	if err = p.answers.Decode(&a); errors.Is(err, io.EOF) {
		return a, fmt.Errorf("process %d ended: %w", p.ID, err)
	} else if err == nil && a.Failure() != "" {
		err = errors.New(a.Failure())
	}
	return a, p.wrap(err)
}

// Do writes an order and reads the next answer.
func (p *Process[O, A]) Do(order O) (a A, err error) {
	if err := p.Send(order); err != nil {
		return a, err
	}
	return p.Receive()
}

func (p *Process[O, A]) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("process %d: %w", p.ID, err)
}

// Collect reads one answer of each worker. After an error, the cluster can only be closed.
func (c Cluster[O, A]) Collect(ctx context.Context) ([]A, error) {
	answers, failures := make([]A, len(c)), make(chan error, len(c))
	for i, p := range c {
		go func() {
			var err error
			answers[i], err = p.Receive()
			failures <- err
		}()
	}
	for range c {
		select {
		case err := <-failures:
			if err != nil {
				return nil, err
			}
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return answers, nil
}

// Close ends all workers, and returns their standard error.
func (c Cluster[O, A]) Close() string {
	for _, p := range c {
		_ = p.stdin.Close()
	}
	var stderr strings.Builder
	for _, p := range c {
		kill := time.AfterFunc(5*time.Second, func() { _ = p.cmd.Process.Kill() })
		_ = p.cmd.Wait()
		kill.Stop()
		stderr.WriteString(p.stderr.String())
	}
	return strings.TrimSpace(stderr.String())
}

// Abort ends all workers, and adds their standard error to err.
func (c Cluster[O, A]) Abort(err error) error {
	if stderr := c.Close(); stderr != "" {
		return fmt.Errorf("%w: %s", err, stderr)
	}
	return err
}
