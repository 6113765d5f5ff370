package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/rpc/control"
	"github.com/primebft/prime/internal/sys/shell"
)

// outstanding is how many updates of one command are under way at once.
const outstanding = 512

// submitCmd is prime submit.
type submitCmd struct {
	Dir     string        `required:"" help:"The folder of the running replica, for example demo/r1; with --receipt also a cluster's, or a copy of cluster.toml."`
	Text    string        `arg:"" help:"The update; - for one update per line of standard input; after -- if it begins with a dash."`
	JSON    bool          `name:"json" help:"Print one JSON object per update; the application's result is in base64."`
	Timeout time.Duration `default:"30s" help:"How long to wait for each result."`
	Number  *updateNumber `placeholder:"N@rI" help:"Submit the update under this number again, at the same replica, so that it is executed once; 0 for a new one."`
	Receipt string        `placeholder:"FILE" help:"Write what f+1 replicas sign of the result into this new file, for prime verify."`
	Key     string        `placeholder:"FILE" help:"With --receipt: the private key of the client that submits; not needed where any client may."`
}

// Help is shown below the flags.
func (*submitCmd) Help() string {
	return `Submits as the replica's own client, waits for the results and prints ordinal.index of each update, in the order of the
input. Exits 0 only if every update has its result; after a failure nothing more is sent.

When the replica is killed or no result comes in time, the update may still be executed. The message then has its
number, under which it can be submitted again and is executed once. A script says --number 0 for a new update. It then
gets exit code 3 for an unknown outcome, and with --json an object with "outcome": "unknown" and the "number".

A number counts at the replica that gave it, and nowhere else: under 7@r1, r2 refuses the update. When r1 is lost for
good, look for the update in the stream (prime watch --from) before you submit it anew.

With --receipt one update is submitted by the client of --key, at the replicas' ports for clients. Its number counts
with that key, at all replicas.

Example:
  prime submit --dir demo/r1 "open breaker 7"
  prime submit --dir demo --key client.key --receipt breaker-7.json "open breaker 7"
  seq 1000 | prime submit --dir demo/r1 --json -
  n=0
  while out=$(prime submit --dir demo/r1 --json --number $n "open breaker 7"); [ $? = 3 ]; do
    n=$(echo "$out" | jq -r .number); sleep 1
  done`
}

// submission is an update under way.
type submission struct {
	line    int // of standard input, from 1; 0 if it was an argument
	payload []byte
	number  atomic.Uint64 // of the update; 0 until the replica has said it
	sent    time.Time
	outcome <-chan control.Outcome
	err     error // it could not be sent
}

// submitted is a result as scripts see it.
type submitted struct {
	Epoch   uint32 `json:"epoch"`
	Ordinal uint64 `json:"ordinal"`
	Index   uint32 `json:"index"`
	Client  string `json:"client"` // hex
	Seq     uint64 `json:"seq"`
	Result  []byte `json:"result"` // base64
}

// Run submits.
func (c *submitCmd) Run(g *globals) error {
	if c.Timeout <= 0 {
		return usageError(errors.New("--timeout: give a time above 0, such as 30s"))
	}
	if c.Receipt != "" {
		return c.runForReceipt(g)
	}
	if c.Key != "" {
		return usageError(errors.New("--key: it goes with --receipt; without that the replica submits with its own"))
	}
	if c.repeated() != 0 && c.Text == "-" {
		return usageError(errors.New("--number: it is the number of one update: give that instead of -"))
	}
	client, err := dial(g.ctx, c.Dir, c.Timeout)
	if err != nil {
		return c.unreached(g, err)
	}
	defer client.Close()
	if err := c.belongs(g, client.Info().Replica); err != nil {
		return err
	}
	defer notifyBrokenPipe()()
	under := make(chan *submission, outstanding)
	stop := make(chan struct{}) // after a failure
	go func() {
		defer close(under)
		c.send(client, g.in, under, stop)
	}()
	out := bufio.NewWriter(g.out)
	var failed error
	for s, more := take(under, out); more; s, more = take(under, out) {
		result, err := c.wait(g.ctx, s, out)
		if err == nil {
			err = c.print(out, result)
		} else {
			err = c.judge(client, s, err)
		}
		if errors.Is(err, errExecuted) {
			err = c.printExecuted(g, out)
		}
		if err == nil {
			continue
		}
		if failed == nil {
			close(stop)
			failed = errReported
		}
		if c.Number != nil && errors.As(err, new(*unknownError)) {
			failed = errUnknown
		}
		if err := errors.Join(c.printFailure(out, s, client.Info().Replica, err), out.Flush()); err != nil {
			return err
		}
		if s.line > 0 {
			err = fmt.Errorf("line %d: %w", s.line, err)
		}
		fmt.Fprintln(g.err, "prime:", err)
		if g.ctx.Err() != nil {
			return failed
		}
	}
	err = errors.Join(out.Flush(), failed)
	if err == nil {
		c.doubt(g, client)
	}
	return err
}

// take takes the next update under way. What was printed is shown before it waits for one: whoever types the updates
// sees each result at once.
func take(under <-chan *submission, out *bufio.Writer) (s *submission, more bool) {
	select {
	case s, more = <-under:
		return s, more
	default:
	}
	_ = out.Flush() // a failure comes again with the next one
	s, more = <-under
	return s, more
}

// doubt tells people that the results of this replica alone, which were printed, may not be those of others.
func (c *submitCmd) doubt(g *globals, client *control.Client) {
	ctx, cancel := context.WithTimeout(g.ctx, c.Timeout)
	defer cancel()
	report, err := client.Status(ctx)
	var s prime.Status
	if err == nil && json.Unmarshal(report, &s) == nil && s.Application.DifferAt > 0 {
		fmt.Fprintln(g.err, "prime:", differText(&s))
	}
}

// send sends the update or updates. At most outstanding of them are under way, because under holds no more.
func (c *submitCmd) send(client *control.Client, in io.Reader, under chan<- *submission, stop <-chan struct{}) {
	one := func(line int, payload []byte) bool {
		s := &submission{line: line, payload: bytes.Clone(payload), sent: time.Now()}
		switch {
		case c.Number != nil:
			s.outcome, s.err = client.SendRepeatable(c.Number.seq, payload, s.number.Store)
		case client.Repeats():
			s.outcome, s.err = client.SendRepeatable(0, payload, s.number.Store)
		default:
			s.outcome, s.err = client.Send(payload)
		}
		select {
		case under <- s:
			return s.err == nil
		case <-stop:
			return false
		}
	}
	if c.Text != "-" {
		one(0, []byte(c.Text))
		return
	}
	limit := client.Info().UpdateBytes
	lines := bufio.NewReaderSize(in, limit+2) // a line that is too long shows as a full buffer
	for n := 1; ; n++ {
		select {
		case <-stop:
			return
		default:
		}
		line, err := lines.ReadSlice('\n')
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			err = control.Oversize(0, limit)
		case errors.Is(err, io.EOF):
			if len(line) > 0 {
				one(n, line)
			}
			return
		case err == nil:
			if !one(n, line[:len(line)-1]) {
				return
			}
			continue
		}
		select {
		case under <- &submission{line: n, err: err}:
		case <-stop:
		}
		return
	}
}

// wait waits for one result. What was printed before is shown first, if there is something to wait for.
func (c *submitCmd) wait(ctx context.Context, s *submission, out *bufio.Writer) (control.Result, error) {
	if s.err != nil {
		return control.Result{}, s.err
	}
	select {
	case o := <-s.outcome:
		return o.Result, o.Err
	default:
	}
	if err := out.Flush(); err != nil {
		return control.Result{}, err
	}
	timer := time.NewTimer(time.Until(s.sent.Add(c.Timeout)))
	defer timer.Stop()
	select {
	case o := <-s.outcome:
		return o.Result, o.Err
	case <-timer.C:
		return control.Result{}, &unknownError{why: fmt.Sprintf("no result within %s", c.Timeout),
			then: shell.Command("prime", "status", "--dir", shell.Name(c.Dir)) + " shows whether the cluster makes progress"}
	case <-ctx.Done():
		return control.Result{}, &unknownError{why: "interrupted"}
	}
}

func (c *submitCmd) print(out *bufio.Writer, r control.Result) error {
	if !c.JSON {
		_, err := fmt.Fprintf(out, "%d.%d\n", r.Ordinal, r.Index)
		return err
	}
	if r.Result == nil {
		r.Result = []byte{} // "" and not null
	}
	return json.NewEncoder(out).Encode(submitted{r.Epoch, r.Ordinal, r.Index, hex.EncodeToString(r.Client[:]), r.Seq, r.Result})
}

// startGrace is how long a command waits for a replica that does not run: it may have been started a moment ago.
const startGrace = 3 * time.Second

// startPoll is how often it looks.
const startPoll = 50 * time.Millisecond

// dial connects to the replica that runs in dir, or is just being started there.
func dial(ctx context.Context, dir string, timeout time.Duration) (*control.Client, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("the replica of %s does not answer within %s", dir, timeout))
	defer cancel()
	client, err := control.Dial(ctx, dir)
	for end := time.Now().Add(min(startGrace, timeout)); errors.Is(err, control.ErrNotRunning) && time.Now().Before(end); {
		if pause(ctx, startPoll) != nil {
			break
		}
		client, err = control.Dial(ctx, dir)
	}
	switch {
	case errors.Is(err, control.ErrNotRunning):
		err = fmt.Errorf("%w: start it with %s", err, runCommand(dir))
		if last := lastWords(dir); last != "" {
			err = fmt.Errorf("%s; %w", last, err) // one line, with what to type at its end
		}
		return nil, err
	case errors.Is(err, os.ErrNotExist):
		return nil, usageError(fmt.Errorf("--dir: there is no folder %s: give a replica's, such as demo/r1", dir))
	}
	return client, err
}

// notifyBrokenPipe turns the signal of a broken pipe, which would kill the process, into an error of the write.
func notifyBrokenPipe() (undo func()) {
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	return func() { signal.Stop(broken) }
}
