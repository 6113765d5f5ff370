package main

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/rpc/outcome"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/receipt"
)

// A replica's socket has the word of that replica alone, and no other one takes its key as a client's. So an update
// that is to have a receipt is submitted as any client's, at the ports of all replicas.

// outsider checks the command line before anything is submitted, and is the client that it names.
func (c *submitCmd) outsider() (none client.Config, cluster config.Cluster, err error) {
	switch {
	case c.Text == "-" && c.Receipt != "":
		return none, cluster, usageError(errors.New(
			"--receipt: applies to a single update; specify that update instead of -"))
	case c.Number != nil && c.Key == "":
		return none, cluster, usageError(errors.New(
			"--number: with --receipt, a number belongs to a client; specify that client's --key"))
	case c.repeated() != 0 && c.Number.replica != 0:
		return none, cluster, usageError(fmt.Errorf("--number: r%d assigned this number to an update of its built-in "+
			"client, so it is not valid with --key; nothing was submitted", c.Number.replica))
	}
	cluster, err = reconfig.LoadTolerant(clusterdir.File(c.Dir))
	if err != nil {
		return none, cluster, err
	}
	var key ed25519.PrivateKey
	switch {
	case c.Key != "":
		key, err = config.ReadKey(c.Key)
	case cluster.AnyClient:
		key = client.NewKey()
	default:
		err = usageError(errors.New("--receipt: replicas sign results only for allowed clients; " +
			"specify a client's private key with --key (create one with prime clients keygen, and allow it with " +
			"prime change --add-client)"))
	}
	if err != nil {
		return none, cluster, err
	}
	for _, r := range cluster.Replicas {
		if public := key.Public().(ed25519.PublicKey); r.PublicKey.Equal(public) || string(r.Permanent()) == string(public) {
			return none, cluster, usageError(fmt.Errorf(
				"--key: this is the key of r%d, which other replicas do not accept as a client key; specify a client's key", r.ID))
		}
	}
	if err := c.useKey(key.Public().(ed25519.PublicKey)); err != nil {
		return none, cluster, err
	}
	cfg := client.FromCluster(cluster, key)
	cfg.Receipts, cfg.Timeout = c.Receipt != "", c.Timeout
	if cfg.Receipts {
		err = c.receiptFlags.checkFile()
	}
	return cfg, cluster, err
}

// submitOutside submits the update. With an error, the result has the update's number, if that has one.
func (c *submitCmd) submitOutside(ctx context.Context, cl *client.Client) (_ client.Result, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	var p *client.Pending
	if c.repeated() != 0 {
		p, err = cl.Resume(ctx, c.repeated(), []byte(c.Text), client.Urgent())
	} else {
		p, err = cl.SubmitAsync(ctx, []byte(c.Text), client.Urgent())
	}
	if err != nil {
		return client.Result{Seq: c.repeated()}, err
	}
	result, err := p.Result()
	result.Seq = p.Seq()
	return result, err
}

// writeReceipt writes the receipt for a result.
func (c *submitCmd) writeReceipt(g *globals, result client.Result) error {
	ctx, cancel := context.WithTimeout(g.ctx, c.Timeout)
	defer cancel()
	get := receipt.Get
	if c.Full {
		get = receipt.GetFull
	} else if c.Compact {
		get = receipt.GetCompact
	}
	r, err := get(ctx, result)
	return c.receiptFlags.write(g, r, err, []byte(c.Text))
}

// unreceipted says that an update was executed, and why it has no receipt.
type unreceipted struct {
	why   error
	again string // the command that asks for it again; may be empty
}

// Error says how to ask again.
func (e *unreceipted) Error() string {
	text := fmt.Sprintf("the update was executed, but has no receipt: %v", e.why)
	if e.again != "" {
		text += "; to retry without executing it twice: " + e.again
	}
	return text
}

// againOutside is the command that submits the update again under its number; empty if nobody has its client's key.
func (c *submitCmd) againOutside(seq uint64) string {
	if c.Key == "" {
		return ""
	}
	flags := []string{"--key", shell.Name(c.Key)}
	if c.Receipt != "" {
		flags = append(flags, "--receipt", shell.Name(c.Receipt))
	}
	if c.WithPayload {
		flags = append(flags, "--with-payload")
	}
	if c.Full {
		flags = append(flags, "--full")
	} else if c.Compact {
		flags = append(flags, "--compact")
	}
	return c.again(c.number(seq), []byte(c.Text), flags...)
}

// failedOutside says what became of an update without a receipt, as of any other without a result.
func (c *submitCmd) failedOutside(g *globals, seq uint64, err error) error {
	word, number := "refused", c.number(seq).String()
	switch verdict := outcome.Of(err, c.repeated() != 0); {
	case errors.As(err, new(*unreceipted)):
		word, err = "executed", executedError{err}
	case verdict == outcome.Executed:
		if c.Receipt != "" {
			err = &unreceipted{why: err}
		}
		word, err = "executed", executedError{err}
	case c.repeated() != 0 && errors.Is(err, client.ErrSessionExpired):
		word, number, err = "expired", "", expired(err)
	case verdict == outcome.Unknown:
		why := err.Error()
		if errors.Is(err, client.ErrOutcomeUnknown) && errors.Is(err, context.DeadlineExceeded) {
			why = fmt.Sprintf("no result within %s", c.Timeout)
		}
		word, err = "unknown", &unknownError{why: why, again: c.againOutside(seq)}
	}
	end := exitFor(err)
	if c.line > 0 {
		err = fmt.Errorf("line %d: %w", c.line, err)
	}
	fmt.Fprintln(g.err, "prime:", err)
	if !c.JSON || c.Number == nil {
		return end
	}
	if word == "executed" && c.repeated() != 0 { // the script reads the outcome, and may repeat the command safely
		end = errReported
	}
	u := undecided{Outcome: word, Seq: seq, Number: number, Line: c.line, Error: err.Error()}
	return errors.Join(json.NewEncoder(g.out).Encode(u), end)
}
