package bridge

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"golang.org/x/time/rate"

	"github.com/primebft/prime"
	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
	"github.com/primebft/prime/internal/sys/chans"
)

const (
	tick = 100 * time.Millisecond
	// MaxInFlight is the number of unordered updates at which the daemon stops reading, so that the application blocks.
	MaxInFlight = 512
	// backlogTime is how long it may take to read the datagrams that have waited in the socket and in the application.
	backlogTime = time.Second
)

// Replica is the part of *prime.Replica that a bridge uses.
type Replica interface {
	Status() prime.Status
	Submit(ctx context.Context, payload []byte) (prime.Result, error)
	SubmitAsync(ctx context.Context, payload []byte, done func(prime.Result, error))
}

// update is a valid update from the application.
type update struct {
	datagram []byte
	sender   uint32
	number   uint64
	received time.Time
	pause    time.Duration // before the next attempt
}

// Serve starts to submit notes, and the datagrams that it reads from in. Close closes in.
func (b *Bridge) Serve(r Replica, in io.ReadCloser) {
	updates := make(chan *update)
	b.workers.Go(func() { b.receive(in, updates) })
	b.workers.Go(func() { b.submitUpdates(r, updates) })
	b.workers.Go(func() { b.submitNotes(r) })
	b.workers.Go(func() {
		defer in.Close()
		for chans.Sleep(b.ctx, 2*tick) == nil {
			connected := r.Status().Connected
			b.mu.Lock()
			if b.out != nil && b.out.conn.Ended() {
				b.out.close()
			}
			b.connect()
			b.retryTransfer()
			b.watchLinks(connected)
			b.takeTurn()
			b.report()
			b.mu.Unlock()
		}
	})
}

// receive validates the application's datagrams, and passes on its updates.
func (b *Bridge) receive(in io.Reader, updates chan<- *update) {
	newest := map[uint32]uint64{} // by sender with a key
	// This pace stays within the replicated limit, even if the updates in flight are ordered at once.
	own := rate.NewLimiter(rate.Every(2*ownInterval), (ownBurst-MaxInFlight)/2)
	var received, backlogEnd time.Time
	for {
		datagram := make([]byte, ipc.MaxDatagram)
		n, err := in.Read(datagram)
		switch {
		case b.ctx.Err() != nil:
			return
		case errors.Is(err, ipc.ErrOtherUser):
			b.drop(droppedUser, err)
			continue
		case err != nil:
			b.limited.Warn("cannot read from the application", slog.Any("why", err))
			_ = chans.Sleep(b.ctx, tick)
			continue
		}
		datagram = b.Layout.Pad(datagram[:n])
		e, err := b.Layout.ParseUpdate(datagram, b.Keys)
		switch number := e.Number(); {
		case errors.Is(err, ipc.ErrSignature):
			b.drop(droppedSignature, err)
		case err != nil:
			b.drop(droppedMalformed, err)
		case e.Signal() == ipc.Transfer && int(e.Sender) == b.Self:
			b.asked()
		case e.Signal() != 0:
			b.drop(droppedMalformed, fmt.Errorf("sender %d used the reserved content type %d", e.Sender, e.Signal()))
		case number <= newest[e.Sender]:
			b.drop(droppedOld, fmt.Errorf("sender %d has already sent a higher incarnation or sequence number", e.Sender))
			if number>>32 < newest[e.Sender]>>32 { // duplicates within an incarnation are normal
				b.mu.Lock()
				b.refused[e.Sender] = time.Now()
				b.mu.Unlock()
			}
		default:
			newest[e.Sender] = number
			b.mu.Lock()
			b.connect() // a previous run of the application must have ended before this update
			b.mu.Unlock()
			now := time.Now()
			if now.After(backlogEnd) { // otherwise, the update may be as old as the one that it waited behind
				received = now
			}
			if int(e.Sender) <= b.Group.N() {
				_ = own.Wait(b.ctx) // fails only when the bridge stops
			}
			select {
			case updates <- &update{datagram, e.Sender, number, received, 0}:
			case <-b.ctx.Done():
			}
			if time.Since(now) > tick {
				backlogEnd = time.Now().Add(backlogTime)
			}
		}
	}
}

// asked handles the application's request for a transfer. A pending need or ask already covers it.
func (b *Bridge) asked() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.out != nil {
		b.out.asked = true
	}
	if b.request.Kind != need && b.request.Kind != ask {
		b.request = note{Kind: ask, Nonce: nonce()}
	}
}

// submitUpdates retries refused updates before it takes new ones, because C clients never retry.
func (b *Bridge) submitUpdates(r Replica, updates <-chan *update) {
	outcomes := make(chan *update, MaxInFlight) // the update if it was refused, otherwise nil
	// The first update after a system reset is held until the earlier ones are ordered. If it overtook them, they would
	// count against the limit on old updates.
	var held *update
	var resets uint64
	for inFlight := 0; ; {
		if held != nil && inFlight == 1 {
			outcomes <- held
			held = nil
		}
		next := updates
		if inFlight == MaxInFlight || len(outcomes) > 0 || held != nil {
			next = nil
		}
		var u *update
		select {
		case <-b.ctx.Done():
			return
		case u = <-next:
			inFlight++
			if count := b.resetCount(); count != resets {
				held, resets = u, count
				continue
			}
		case u = <-outcomes:
			if u == nil {
				inFlight--
				continue
			}
			_ = chans.Sleep(b.ctx, u.pause)
		}
		for b.replay.Load() != 0 && b.ctx.Err() == nil { // the update would be ordered, but not delivered here
			_ = chans.Sleep(b.ctx, tick/10)
		}
		payload := b.payload(u)
		if payload == nil {
			inFlight--
			continue
		}
		r.SubmitAsync(b.ctx, payload, func(result prime.Result, err error) {
			u.pause = tick / 10
			if len(result.Result) > 0 { // a system reset came first; payload decides whether the update precedes it
				err, u.pause = errBeforeReset, 0 // the pauses of MaxInFlight updates would exceed startGrace
			}
			if err == nil || b.ctx.Err() != nil || errors.Is(err, prime.ErrOutcomeUnknown) ||
				errors.Is(err, prime.ErrResultLost) || errors.Is(err, prime.ErrFalseDecision) {
				outcomes <- nil
				return
			}
			b.limited.Warn("the replica refused an update; retrying", slog.Any("why", err))
			outcomes <- u
		})
	}
}

func (b *Bridge) resetCount() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.state.Resets
}

// submitNotes submits each note until Deliver has seen it accepted. Duplicates have no effect.
func (b *Bridge) submitNotes(r Replica) {
	for ok := true; ok; ok = chans.Sleep(b.ctx, tick) == nil {
		for _, n := range b.dueNotes() {
			if n.Kind == filler { // without waiting, so that no update is ordered between it and the request
				r.SubmitAsync(b.ctx, n.encode(), func(prime.Result, error) {})
				continue
			}
			ctx, cancel := context.WithTimeout(b.ctx, time.Minute)
			if _, err := r.Submit(ctx, n.encode()); err != nil {
				b.Log.Debug("failed to order a note; retrying", "why", err)
			}
			cancel()
		}
	}
}

func (b *Bridge) dueNotes() (notes []note) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if nonce := b.replay.Load(); nonce != 0 {
		return []note{{hello, nonce, b.fingerprint}}
	}
	for id, d := range b.debts {
		if b.due(d) {
			notes = append(notes, note{confirm, d.nonce, uint64(id)})
		}
	}
	// The application must read its reset first, which would otherwise erase the states that its peers send.
	if b.request.Kind != 0 && time.Now().After(b.retryAt) && b.forwarding() && b.out.read.Load() >= b.out.resetAt {
		if b.out.holding {
			notes = append(notes, note{Kind: filler, Nonce: nonce()})
		}
		b.request.Value = b.state.Resets
		notes, b.retryAt = append(notes, b.request), time.Now().Add(time.Second)
	}
	return notes
}
