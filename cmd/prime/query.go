package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/cmd/prime/internal/longpoll"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/control"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/receipt"
)

// queryCmd is prime query.
type queryCmd struct {
	Dir     string        `required:"" placeholder:"DIR" help:"Cluster directory or cluster.toml."`
	Text    string        `arg:"" payload:"" help:"The query, or - to read one per line."`
	After   *uint64       `placeholder:"ORDINAL" help:"Wait for a later ordinal."`
	JSON    bool          `name:"json" help:"Print the result as JSON."`
	Timeout time.Duration `default:"30s" help:"How long to wait for each result."`
	Key     string        `placeholder:"FILE" help:"Private key of a client. Default: DIR/client.key."`
	receiptFlags
}

// Help is shown below the flags.
func (*queryCmd) Help() string {
	return `Prints the application's answer when f+1 replicas agree on it. The answer reflects every acknowledged update.
Control characters are escaped if the output is a terminal. --json prints the "epoch", the "ordinal", and the "result"
in base64. With -, each line of standard input is a query, and the first failure ends the command.

The key must be a reader's. If the application has QueryFrom, as the module sqlite does, a client's key suffices.

--after waits for a later ordinal for 20 seconds or --timeout, whichever is less, and then prints the current answer in
either case. The wait does not count towards --timeout. Any update ends it, so the answer may be unchanged. To follow
changes, pass the ordinal of the previous answer.

--receipt orders the query, so that the replicas sign its answer with their current keys. The key must also be allowed
to submit. Nothing is ordered unless f+1 replicas have answered the payload as a query.

Example:
  prime query --dir demo '{"of": "alice"}'
  prime query --dir demo --receipt alice.json --with-payload '{"of": "alice"}'
  n=0
  while out=$(prime query --dir demo --json --after $n '{"of": "alice"}'); do
    n=$(echo "$out" | jq .ordinal); echo "$out" | jq -r '.result | @base64d'
  done`
}

// queryOutput is the output of --json.
type queryOutput struct {
	Epoch   uint32 `json:"epoch"`
	Ordinal uint64 `json:"ordinal"`
	Result  []byte `json:"result"` // base64
}

// check refuses flags that contradict each other.
func (c *queryCmd) check() error {
	switch {
	case c.Timeout <= 0:
		return errors.New("--timeout: must be a positive duration, such as 30s")
	case c.After != nil && c.Text == "-":
		return errors.New("--after: applies to a single query; specify that query instead of -")
	case c.Receipt != "" && c.Text == "-":
		return errors.New("--receipt: applies to a single query; specify that query instead of -")
	case c.Receipt != "" && host.Reserved([]byte(c.Text)):
		return errors.New("--receipt: the replicas reserve this payload for themselves; send another")
	case c.Receipt != "" && c.After != nil:
		return errors.New("--after: a receipt creates an ordinal, which would end the next wait; omit one of the flags")
	}
	return c.receiptFlags.check()
}

// Run prints the answers.
func (c *queryCmd) Run(g *globals) error {
	if err := c.check(); err != nil {
		return usageError(err)
	}
	if c.Receipt != "" {
		if err := c.checkFile(); err != nil {
			return err
		}
	}
	cl, err := c.connect(g)
	if err != nil {
		return err
	}
	defer cl.Close()
	if c.Text == "-" {
		return c.queryLines(g, cl)
	}
	return c.query(g, cl, []byte(c.Text))
}

func (c *queryCmd) connect(g *globals) (*client.Client, error) {
	key := clusterdir.ClientKey(c.Key, c.Dir)
	if key == "" {
		return nil, missingKey(c.Dir, "client")
	}
	cfg, err := client.Load(clusterdir.File(c.Dir), key)
	if err != nil {
		return nil, err
	}
	cfg.ClusterFile = "" // the file may be the one that prime verify trusts, so it stays unchanged
	cfg.Log, cfg.Receipts = g.log, c.Receipt != ""
	ctx, cancel := context.WithTimeout(g.ctx, c.Timeout)
	defer cancel()
	cl, err := client.Dial(ctx, cfg)
	if errors.Is(err, client.ErrNotAdmitted) {
		return nil, fmt.Errorf("the cluster does not allow the key %x; an operator can add it with prime change "+
			"--add-client or --add-reader", cfg.Key.Public())
	}
	return cl, c.withRemedy(err)
}

// queryLines sends each line of standard input, until one fails.
func (c *queryCmd) queryLines(g *globals, cl *client.Client) error {
	ctx, stop := context.WithCancel(g.ctx)
	defer stop()
	for lines := range readGroups(ctx, g.in) {
		for _, line := range lines {
			err := line.err
			if err == nil {
				err = c.query(g, cl, line.payload)
			} else if errors.As(err, new(*control.Failure)) {
				err = fmt.Errorf("no cluster allows a query of more than %d bytes; make it smaller",
					clientwire.MaxPayload)
			}
			if err != nil {
				return fmt.Errorf("line %d: %w", line.line, err)
			}
		}
	}
	return context.Cause(ctx)
}

// query prints the answer to one query.
func (c *queryCmd) query(g *globals, cl *client.Client, payload []byte) error {
	answer, err := c.ask(g, cl, payload)
	if err != nil {
		return c.withRemedy(err)
	}
	value := append([]byte{}, answer.Value...) // "" in JSON, and not null
	if c.JSON {
		return json.NewEncoder(g.out).Encode(queryOutput{answer.Epoch, answer.Ordinal, value})
	}
	if isTerminal(g.out) {
		value = escapeControls(value)
	}
	_, err = g.out.Write(append(value, '\n'))
	return err
}

func (c *queryCmd) ask(g *globals, cl *client.Client, payload []byte) (client.Answer, error) {
	var wait time.Duration
	if c.After != nil {
		wait = longpoll.Wait(c.Timeout)
	}
	ctx, cancel := context.WithDeadline(g.ctx, time.Now().Add(wait).Add(c.Timeout))
	defer cancel()
	switch {
	case c.After != nil:
		return longpoll.Query(ctx, cl, *c.After, wait, payload)
	case c.Receipt == "":
		return cl.Query(ctx, payload)
	}
	r, err := receipt.Query(ctx, cl, payload)
	if err := c.write(g, r, err, payload); err != nil {
		return client.Answer{}, err
	}
	// As for any ordered query, the answer lacks the later updates of its own ordinal.
	return client.Answer{Epoch: r.Epoch, Ordinal: r.Ordinal - 1, Ordered: true, Value: r.Result}, nil
}

// withRemedy adds the next step to a timeout.
func (c *queryCmd) withRemedy(err error) error {
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return fmt.Errorf("no answer within %s: %w; %s shows whether the replicas and their applications run",
		c.Timeout, err, shell.Command("prime", "status", "--dir", shell.Name(c.Dir)))
}
