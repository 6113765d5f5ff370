package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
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

// runAsClient submits at the replicas' client ports.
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
	defer notifyBrokenPipe()()
	if c.Text != "-" {
		if c.repeated() == 0 && ballot.False(&wire.Update{Payload: []byte(c.Text)}) {
			return c.failedOutside(g, 0, errInvalidCertificate)
		}
		result, err := c.submitOutside(g.ctx, cl)
		return c.concludeAsClient(g, cl, result, err)
	}
	ctx, stop := context.WithCancel(g.ctx)
	defer stop()
	for groups := readGroups(ctx, g.in); ; {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case lines, more := <-groups:
			if !more {
				return context.Cause(ctx)
			}
			if err := c.submitLines(g, cl, ballot, lines); err != nil {
				return err
			}
		}
	}
}

// The replicas' refusal would not be final, because this is an ordinary payload in the next epoch.
var errInvalidCertificate = errors.New("not submitted: the update is an invalid reconfiguration certificate; " +
	"reconfigure the cluster with prime change")

// readGroups returns the lines that have arrived since the previous group was taken, so no line waits for the next. A
// group ends after outstanding lines, or with the line that brings it to 1 MiB.
func readGroups(ctx context.Context, in io.Reader) <-chan []*submission {
	lines, groups := make(chan *submission), make(chan []*submission)
	go func() {
		defer close(lines)
		readUpdates(in, clientwire.MaxPayload, ctx.Done(), func(s *submission) bool {
			return enqueue(lines, s, ctx.Done())
		})
	}()
	go func() {
		defer close(groups)
		var group []*submission
		for open, size := true, 0; open || len(group) > 0; {
			from, to := lines, groups
			if !open || len(group) == outstanding || size >= clientwire.MaxPayload {
				from = nil
			}
			if len(group) == 0 {
				to = nil
			}
			select {
			case s := <-from:
				if open = s != nil; open {
					group, size = append(group, s), size+len(s.payload)
				}
			case to <- group:
				group, size = nil, 0
			case <-ctx.Done():
				return
			}
		}
	}()
	return groups
}

// submitLines submits lines in order, and prints the outcome of each that was sent. It stops at a failure.
func (c *submitCmd) submitLines(g *globals, cl *client.Client, ballot *reconfig.Ballot, lines []*submission) error {
	var payloads [][]byte
	for _, s := range lines {
		if s.err != nil || ballot.False(&wire.Update{Payload: s.payload}) {
			break
		}
		payloads = append(payloads, s.payload)
	}
	var failed error
	for len(payloads) > 0 && failed == nil { // a lost result ends the call, but need not end the command
		sending, stop := context.WithCancel(g.ctx)
		_ = cl.SubmitOrdered(sending, payloads, func(_ int, r client.Result, err error) {
			s := lines[0]
			lines, payloads = lines[1:], payloads[1:]
			if failed != nil && errors.Is(err, context.Canceled) && g.ctx.Err() == nil { // by stop, so it was not sent
				return
			}
			err = c.forLine(s).concludeAsClient(g, cl, r, err)
			if err == nil || failed != nil && errors.Is(err, errUnprinted) {
				return
			}
			stop()
			if !errors.Is(err, errReported) {
				fmt.Fprintf(g.err, "prime: line %d: %v\n", s.line, err)
			}
			failed = exitAfter(failed, err)
		}, client.Urgent())
		stop()
	}
	switch {
	case failed != nil || len(lines) == 0:
		return failed
	case lines[0].err == nil:
		return c.forLine(lines[0]).failedOutside(g, 0, errInvalidCertificate)
	case errors.As(lines[0].err, new(*control.Failure)):
		return fmt.Errorf("line %d: no cluster allows an update of more than %d bytes: make it smaller", lines[0].line,
			clientwire.MaxPayload)
	}
	return fmt.Errorf("line %d: %w", lines[0].line, lines[0].err)
}

// forLine returns the command for one line of standard input.
func (c submitCmd) forLine(s *submission) *submitCmd {
	c.Text, c.line = string(s.payload), s.line
	return &c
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

// concludeAsClient prints the outcome of an update, and writes its receipt if one is wanted.
func (c *submitCmd) concludeAsClient(g *globals, cl *client.Client, result client.Result, err error) error {
	out := bufio.NewWriter(g.out)
	if c.Receipt == "" && errors.Is(err, client.ErrResultLost) && !errors.Is(err, client.ErrOutcomeUnknown) {
		return cmp.Or(c.printExecuted(g, out, c.number(result.Seq)), unprinted(out.Flush()))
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
