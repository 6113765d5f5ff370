package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/control"
	"github.com/primebft/prime/internal/sys/chans"
)

// runAsClient submits at the replicas' client ports. Each update waits for the previous one, to keep them in order.
func (c *submitCmd) runAsClient(g *globals) error {
	cfg, cluster, err := c.outsider()
	if err != nil {
		return err
	}
	ballot, err := reconfig.NewBallot(cluster)
	if err != nil {
		return err
	}
	if c.Key != "" && !feature.SharedKeys.In(cluster.Rules) {
		lock, err := c.lockKey(g.ctx)
		if err != nil {
			return c.failedOutside(g, c.repeated(), err)
		}
		defer lock.Close()
	}
	cl, err := c.connect(g.ctx, cfg)
	if err != nil {
		return c.failedOutside(g, c.repeated(), err)
	}
	defer cl.Close()
	if c.Text != "-" {
		return c.submitAsClient(g, cl, ballot)
	}
	defer notifyBrokenPipe()()
	lines, stop := make(chan *submission), make(chan struct{})
	defer close(stop)
	go func() {
		defer close(lines)
		readUpdates(g.in, clientwire.MaxPayload, stop, func(s *submission) bool { return enqueue(lines, s, stop) })
	}()
	for {
		select {
		case <-g.ctx.Done():
			return context.Cause(g.ctx)
		case s, more := <-lines:
			if !more {
				return nil
			}
			if errors.As(s.err, new(*control.Failure)) {
				s.err = fmt.Errorf("no cluster allows an update of more than %d bytes: make it smaller", clientwire.MaxPayload)
			}
			if s.err != nil {
				return fmt.Errorf("line %d: %w", s.line, s.err)
			}
			one := *c
			one.Text, one.line = string(s.payload), s.line
			if err := one.submitAsClient(g, cl, ballot); err != nil {
				return err
			}
		}
	}
}

// lockKey makes commands with the same key file take turns, because they could give two updates the same number. On a
// file system without locks it does not wait.
func (c *submitCmd) lockKey(ctx context.Context) (*os.File, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	f, err := os.Open(c.Key)
	for err == nil && errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		if chans.Sleep(ctx, startPoll) != nil {
			return nil, errors.Join(fmt.Errorf("another prime submit is using %s; give each its own key", c.Key), f.Close())
		}
	}
	return f, err
}

// connect returns a client whose next number is unused, whatever this machine's clock says.
func (c *submitCmd) connect(ctx context.Context, cfg client.Config) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	cl, err := client.Dial(ctx, cfg)
	if errors.Is(err, client.ErrNotAdmitted) { // once, and not in the words of each replica
		err = fmt.Errorf("the cluster does not allow client %x; an operator can add it with prime change --add-client",
			cfg.Key.Public())
	}
	if err != nil || c.repeated() != 0 {
		return cl, err
	}
	if err := cl.Renumber(ctx); err != nil {
		return nil, errors.Join(err, cl.Close())
	}
	return cl, nil
}

// submitAsClient submits one update, writes its receipt if one is wanted, and prints its result.
func (c *submitCmd) submitAsClient(g *globals, cl *client.Client, ballot *reconfig.Ballot) error {
	// The replicas' refusal would not be final, because this is an ordinary payload in the next epoch.
	if c.repeated() == 0 && ballot.False(&wire.Update{Payload: []byte(c.Text)}) {
		return c.failedOutside(g, 0, errors.New("not submitted: the update is an invalid reconfiguration certificate; "+
			"reconfigure the cluster with prime change"))
	}
	result, err := c.submitOutside(g.ctx, cl)
	out := bufio.NewWriter(g.out)
	if c.Receipt == "" && errors.Is(err, client.ErrResultLost) && !errors.Is(err, client.ErrOutcomeUnknown) {
		return errors.Join(c.printExecuted(g, out, c.number(result.Seq)), out.Flush())
	}
	if err != nil {
		return c.failedOutside(g, result.Seq, err)
	}
	if c.Receipt != "" {
		if err := c.writeReceipt(g, result); err != nil {
			return c.failedOutside(g, result.Seq, &unreceipted{err, c.againOutside(result.Seq)})
		}
	}
	return unprinted(cmp.Or(c.print(out, control.Result{Epoch: result.Epoch, Ordinal: result.Ordinal,
		Index: result.Index, Client: cl.ID(), Seq: result.Seq, Result: result.Value}), out.Flush()))
}
