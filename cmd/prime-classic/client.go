package main

import (
	"cmp"
	"context"
	"crypto/rsa"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"sync"
	"time"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-classic/internal/bridge"
	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
	"github.com/primebft/prime/internal/sys/chans"
)

// maxOutstanding is the highest accepted value of --outstanding.
const maxOutstanding = 4096

type clientCmd struct {
	Local       netip.Addr    `short:"l" placeholder:"IP" help:"This machine's address. It has no effect."`
	ID          int           `short:"i" required:"" help:"Client ID, from 1 to 119."`
	Server      int           `short:"s" required:"" help:"ID of a server on this machine (its -g, if given)."`
	Count       uint          `short:"c" help:"Number of updates. Default: until interrupted."`
	Outstanding int           `short:"n" default:"1" help:"Updates in flight (NUM_CLIENTS_TO_EMULATE)."`
	Timeout     time.Duration `default:"1m" help:"Fail if no update is answered for this long."`
	ipcFlags
}

// Help is shown below the flags.
func (*clientCmd) Help() string {
	return `The client takes the place of the server's application. It prints its totals every second, and at the end.
A daemon takes 512 updates at a time, so a higher --outstanding acts as 512.

Example:
  ./client -l 127.0.0.1 -i 1 -s 1 -c 1000 --outstanding 40`
}

// Run submits updates until the count is reached, or the process is interrupted.
func (c *clientCmd) Run(on *commandline.Invocation) error {
	if err := cmp.Or(inRange("-i", c.ID, ipc.MaxSender-ipc.ClientOffset), inRange("-s", c.Server, ipc.MaxServers),
		inRange("--outstanding", c.Outstanding, maxOutstanding)); err != nil {
		return err
	}
	if c.Timeout <= 0 {
		return usagef("--timeout: %v is not positive; use a value such as 1m", c.Timeout)
	}
	key, err := ipc.Client(ipc.ClientOffset + c.ID).ReadPrivate(keysDir)
	if err != nil {
		return err
	}
	d := readDefs("")
	warnAll(on.Err, d.Problems, d.Warnings)
	c.locate(on.Err, d, c.Server)
	ctx, cancel := context.WithCancelCause(on.Context)
	defer cancel(nil)
	watchdog := time.AfterFunc(c.Timeout, func() {
		cancel(fmt.Errorf("no response from server %d for %v; check that it runs on this machine, and read its log",
			c.Server, c.Timeout))
	})
	defer watchdog.Stop()
	in, out, err := c.connect(ctx, on.Err)
	if err == nil {
		t, printed := totals{start: time.Now()}, time.Now()
		err = c.exchange(ctx, cancel, in, out, key, func(latency time.Duration) {
			watchdog.Reset(c.Timeout)
			t.count, t.sum, t.longest = t.count+1, t.sum+latency, max(t.longest, latency)
			if time.Since(printed) >= time.Second {
				fmt.Fprintln(on.Out, t)
				printed = time.Now()
			}
		})
		fmt.Fprintln(on.Out, t)
	}
	if err == nil || on.Context.Err() != nil {
		return nil
	}
	return cmp.Or(context.Cause(ctx), err)
}

// connect waits for the daemon. Both sockets are closed when ctx ends.
func (c *clientCmd) connect(ctx context.Context, messages io.Writer) (io.Reader, io.Writer, error) {
	in, err := ipc.Listen(c.applicationPath)
	if err != nil {
		return nil, nil, err
	}
	context.AfterFunc(ctx, func() { _ = in.Close() })
	path := c.daemonPath
	for first := true; ; first = false {
		out, err := ipc.Dial(path)
		if err == nil {
			context.AfterFunc(ctx, func() { _ = out.Close() })
			return in, out, nil
		}
		if !errors.Is(err, fs.ErrNotExist) || chans.Sleep(ctx, 100*time.Millisecond) != nil {
			return nil, nil, err
		}
		if first {
			fmt.Fprintf(messages, "waiting for server %d at %s\n", c.Server, path)
		}
	}
}

// window holds the updates in flight.
type window struct {
	slots chan struct{}
	sent  sync.Map // time.Time by update number
}

// send writes updates whenever the window has room.
func (c *clientCmd) send(ctx context.Context, out io.Writer, key *rsa.PrivateKey, w *window) error {
	// Sequence numbers start at the microsecond, so that a second run within the same second is not dropped as old.
	now := time.Now()
	number := uint64(now.Unix())<<32 | uint64(now.Nanosecond()/1000)
	for sent := uint(0); c.Count == 0 || sent < c.Count; sent++ {
		select {
		case w.slots <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
		number++
		w.sent.Store(number, time.Now())
		e := ipc.Event{Sender: c.sender(), Incarnation: uint32(number >> 32), Seq: uint32(number)}
		update, err := c.layout().EncodeUpdate(e, key)
		if err != nil {
			return err
		}
		if _, err := out.Write(update); err != nil {
			return fmt.Errorf("server %d has stopped; restart it, and then the client", c.Server)
		}
	}
	return nil
}

func (c *clientCmd) sender() uint32 { return uint32(ipc.ClientOffset + c.ID) }

// exchange reads responses while it sends updates, because a busy daemon blocks writes. cancel must close in.
func (c *clientCmd) exchange(ctx context.Context, cancel context.CancelCauseFunc, in io.Reader, out io.Writer,
	key *rsa.PrivateKey, answered func(time.Duration)) error {
	// More updates would wait in the socket. The daemon cannot tell their age, so it could drop them at a system reset.
	w := &window{slots: make(chan struct{}, min(c.Outstanding, bridge.MaxInFlight))}
	go func() {
		if err := c.send(ctx, out, key, w); err != nil {
			cancel(err)
		}
	}()
	buffer := make([]byte, ipc.MaxDatagram)
	for count := uint(0); c.Count == 0 || count < c.Count; {
		n, err := in.Read(buffer)
		if errors.Is(err, ipc.ErrOtherUser) {
			continue
		} else if err != nil {
			return err
		}
		d, err := c.layout().ParseDelivery(buffer[:n])
		if err != nil {
			return err
		}
		if d.Sender != c.sender() {
			continue
		}
		if since, ok := w.sent.LoadAndDelete(d.Number()); ok {
			answered(time.Since(since.(time.Time)))
			count++
			<-w.slots
		}
	}
	return nil
}

// totals summarizes the answered updates.
type totals struct {
	start        time.Time
	count        int
	sum, longest time.Duration
}

func (t totals) String() string {
	return fmt.Sprintf("%d updates answered, %.0f per second; latency: mean %.2f ms, max %.2f ms", t.count,
		float64(t.count)/time.Since(t.start).Seconds(), 1000*t.sum.Seconds()/float64(max(t.count, 1)),
		1000*t.longest.Seconds())
}
