package control

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/sys/unixsock"
	"github.com/primebft/prime/internal/sys/vnet"
)

// ErrNotRunning means that no replica serves the folder's control socket.
var ErrNotRunning = errors.New("no replica runs in this directory")

// ErrCut is the end of a conversation without a last word.
var ErrCut = errors.New("the replica closed the connection: it was killed, or this client was too slow")

// errLeft is the end of a conversation that this client has ended.
var errLeft = errors.New("this client closed the connection")

// Client is a conversation with the replica of a folder. It is safe for concurrent use, except Watch, which has the
// conversation for itself.
type Client struct {
	sock   vnet.Stream
	frames *frame.Reader
	info   Info

	order sync.Mutex    // of requests
	said  chan struct{} // closed when the last repeatable update holds nobody up; guarded by order
	out   outbox

	mu      sync.Mutex
	next    uint64
	pending map[uint64]waiting
	err     error         // why the conversation ended
	reading bool          // read was started
	ended   chan struct{} // closed when read has ended
}

// waiting is a request without an answer.
type waiting struct {
	outcome chan Outcome
	note    func(seq uint64) // is told the number of a repeatable update; else nil
	told    func()           // lets the next request go after a repeatable update; else nil
}

// settled is told that the replica does not wait for a Noted.
func (w waiting) settled() {
	if w.told != nil {
		w.told()
	}
}

// Outcome is what became of a request.
type Outcome struct {
	Result Result
	report json.RawMessage
	Err    error
}

// Dial begins a conversation with the replica that runs in folder.
func Dial(ctx context.Context, folder string) (*Client, error) {
	sock, err := unixsock.Dial(ctx, folder, SocketName)
	if errors.Is(err, unixsock.ErrNotRunning) {
		return nil, ErrNotRunning
	}
	if err != nil {
		return nil, fmt.Errorf("control socket: %w", err)
	}
	c := &Client{sock: sock, frames: frame.NewReader(bufio.NewReaderSize(sock, 64<<10), maxAnswer),
		pending: make(map[uint64]waiting), ended: make(chan struct{})}
	c.out.written.L = &c.out.mu
	stop := context.AfterFunc(ctx, func() { _ = sock.SetDeadline(time.Now()) })
	err = c.greet()
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		_ = sock.Close()
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		return nil, err
	}
	return c, nil
}

func (c *Client) greet() error {
	// A replica that is full says so without reading, which makes the write fail: what it said is looked at first.
	_, failed := c.sock.Write(request{kind: kindHello, version: version}.append(nil))
	a, err := c.receive(nil)
	switch {
	case err != nil && failed != nil:
		return failed
	case err != nil:
		return err
	case a.kind == kindFailure:
		return &a.failure
	case a.kind != kindWelcome:
		return errors.New("this is not the control socket of a replica")
	case a.version != version:
		return fmt.Errorf("the replica speaks version %d of the control socket, this program version %d: use the same release",
			a.version, version)
	}
	c.info = a.info
	return nil
}

// Info is what the replica said of itself.
func (c *Client) Info() Info { return c.info }

// receive takes the next frame. into is reused for records.
func (c *Client) receive(into []app.Record) (answer, error) {
	kind, body, err := c.frames.Next()
	switch {
	case errors.Is(err, net.ErrClosed):
		err = errLeft
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF),
		errors.Is(err, syscall.ECONNRESET): // it had not read everything
		err = ErrCut
	}
	if err != nil {
		return answer{}, err
	}
	return parseAnswer(kind, body, into)
}

// Send submits an update without waiting for its outcome, which comes by the channel, once. Updates are introduced in the order
// of the calls. Whoever calls Send often bounds what is outstanding; the replica takes 1,024 from one conversation.
func (c *Client) Send(payload []byte) (<-chan Outcome, error) {
	if len(payload) > c.info.UpdateBytes {
		return nil, Oversize(len(payload), c.info.UpdateBytes)
	}
	return c.send(request{kind: kindSubmit, payload: payload}, nil)
}

// SendRepeatable is Send for an update that can be submitted again under its number. note is called with that before
// the update can take effect: if the conversation ends and it was not, the update has not been submitted. seq is 0 the
// first time, and the number after that. Whatever is sent next waits until the replica has said the number.
func (c *Client) SendRepeatable(seq uint64, payload []byte, note func(seq uint64)) (<-chan Outcome, error) {
	if len(payload) > c.info.UpdateBytes && (seq == 0 || len(payload) > maxUpdate) {
		return nil, Oversize(len(payload), c.info.UpdateBytes)
	}
	return c.send(request{kind: kindRepeatable, seq: seq, payload: payload}, note)
}

// Withdraw ends the conversation. When it returns, the replica will not take any repeatable update whose number was not
// noted.
func (c *Client) Withdraw() {
	_ = c.sock.Close() // without a Noted, which cannot be sent any more, the replica takes none
	<-c.ended
}

// Submit submits an update and waits for its result. An error that is no *Failure, such as that of ctx, leaves open whether the
// update was or will be executed.
func (c *Client) Submit(ctx context.Context, payload []byte) (Result, error) {
	outcome, err := c.Send(payload)
	if err != nil {
		return Result{}, err
	}
	o := wait(ctx, outcome)
	return o.Result, o.Err
}

// Status asks for the replica's state.
func (c *Client) Status(ctx context.Context) (json.RawMessage, error) {
	outcome, err := c.send(request{kind: kindStatus}, nil)
	if err != nil {
		return nil, err
	}
	o := wait(ctx, outcome)
	return o.report, o.Err
}

// FirstStart confirms that the replica has never run, and returns its message.
func (c *Client) FirstStart(ctx context.Context) (message string, err error) {
	outcome, err := c.send(request{kind: kindFirstStart}, nil)
	if err != nil {
		return "", err
	}
	o := wait(ctx, outcome)
	if o.Err == nil {
		o.Err = json.Unmarshal(o.report, &message)
	}
	return message, o.Err
}

func wait(ctx context.Context, outcome <-chan Outcome) Outcome {
	select {
	case o := <-outcome:
		return o
	case <-ctx.Done():
		return Outcome{Err: context.Cause(ctx)}
	}
}

func (c *Client) send(q request, note func(uint64)) (<-chan Outcome, error) {
	outcome, number, err := c.queue(&q, note)
	if err == nil {
		c.out.flush(c.sock, number, q.kind != kindSubmit)
	}
	return outcome, err
}

// queue gives a request its number and its place, which is its number in the outbox.
func (c *Client) queue(q *request, note func(uint64)) (_ <-chan Outcome, place uint64, err error) {
	outcome := make(chan Outcome, 1)
	c.order.Lock() // numbers are written in their order
	defer c.order.Unlock()
	if c.said != nil {
		<-c.said
		c.said = nil
	}
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return nil, 0, c.err
	}
	if !c.reading {
		c.reading = true
		go c.read()
	}
	w := waiting{outcome: outcome, note: note}
	if q.kind == kindRepeatable {
		said := make(chan struct{})
		w.told = sync.OnceFunc(func() { close(said) })
		c.said = said
	}
	c.next++
	q.number = c.next
	c.pending[q.number] = w
	c.mu.Unlock()
	return outcome, c.out.add(q), nil
}

// read hands out answers until the conversation ends.
func (c *Client) read() {
	defer close(c.ended)
	for {
		a, err := c.receive(nil)
		if err == nil && a.kind == kindFailure && a.number == 0 {
			err = &a.failure
		}
		if err == nil && a.kind == kindNumber {
			c.number(a)
			continue
		}
		o := Outcome{}
		switch {
		case err != nil:
		case a.kind == kindResult:
			o.Result = a.result
			o.Result.Result = bytes.Clone(a.result.Result)
		case a.kind == kindReport:
			o.report = bytes.Clone(a.report)
		case a.kind == kindFailure:
			o.Err = &a.failure
		default:
			err = fmt.Errorf("the replica sent an unexpected response (%d)", a.kind)
		}
		if err != nil {
			c.fail(err)
			return
		}
		c.mu.Lock()
		w := c.pending[a.number]
		delete(c.pending, a.number)
		c.mu.Unlock()
		w.settled()
		if w.outcome != nil {
			w.outcome <- o
		}
	}
}

// number passes the number of a repeatable update on, and tells the replica that the update may take effect.
func (c *Client) number(a answer) {
	c.mu.Lock()
	w := c.pending[a.number]
	c.mu.Unlock()
	if w.note != nil {
		w.note(a.seq)
	}
	// The replica has read everything else and waits for this, so there is room. If it is gone the reader will see that.
	_, _ = c.sock.Write(request{kind: kindNoted, number: a.number}.append(nil))
	w.settled()
}

func (c *Client) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = err
	for number, w := range c.pending {
		w.settled()
		w.outcome <- Outcome{Err: err}
		delete(c.pending, number)
	}
}

// Watch calls fn with consecutive records, from the first of ordinal from (0: the next that is executed), until ctx ends, fn
// fails or the replica ends it; it always returns an error. Records are valid during the call. Nothing was sent before in this
// conversation and nothing can be sent after.
func (c *Client) Watch(ctx context.Context, from uint64, fn func([]app.Record) error) error {
	return c.watch(ctx, request{kind: kindWatch, number: from}, fn)
}

// Follow is Watch without the payloads of the records, for whoever only wants to know what was ordered and when.
func (c *Client) Follow(ctx context.Context, from uint64, fn func([]app.Record) error) error {
	return c.watch(ctx, request{kind: kindFollow, number: from}, fn)
}

func (c *Client) watch(ctx context.Context, q request, fn func([]app.Record) error) error {
	stop := context.AfterFunc(ctx, func() { _ = c.sock.SetDeadline(time.Now()) })
	defer stop()
	if _, err := c.sock.Write(q.append(nil)); err != nil && ctx.Err() == nil {
		return err
	}
	var records []app.Record
	for {
		a, err := c.receive(records)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			return err
		case a.kind == kindFailure:
			return &a.failure
		case a.kind != kindRecords:
			return fmt.Errorf("the replica sent an unexpected response (%d)", a.kind)
		}
		records = a.records
		if err := fn(records); err != nil {
			return err
		}
	}
}

// Close ends the conversation.
func (c *Client) Close() error {
	err := c.sock.Close()
	c.mu.Lock()
	reading := c.reading
	if !reading && c.err == nil {
		c.err = net.ErrClosed
	}
	c.mu.Unlock()
	if reading {
		<-c.ended
	}
	return err
}
