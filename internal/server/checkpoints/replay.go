package checkpoints

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/engine/keeper"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/chans"
)

const (
	// pollInterval is how often a replay looks at the transfer or the application while it waits for them.
	pollInterval = 20 * time.Millisecond
	// installPatience is how long the application may take to accept a computed checkpoint. It never does if the records
	// after that are no longer held.
	installPatience = 5 * time.Second
	// headPatience is how long the transfer of a head may make no progress.
	headPatience = 30 * time.Second
)

// replay computes the checkpoints that are requested while a spool exists. It runs on a goroutine of its own.
type replay struct {
	s       *Service
	spool   *reader.Spool
	base    follower.Checkpoint
	goal    transfer.Target // the newest request
	at      uint64          // the application's last ordinal
	rounds  int             // checkpoints computed
	setback int             // goals in a row that were further away than the one before
	gap     uint64          // ordinals to the goal when that was chosen
}

// run returns the failure that ends the spool, or the context's error.
func (r *replay) run(ctx context.Context) error {
	for {
		if r.advanceGoal() {
			if err := r.compute(ctx); err != nil {
				return err
			}
			r.s.long.setReplay(nil)
		}
		if err := chans.Sleep(ctx, keeper.RetryInterval/4); err != nil {
			return err
		}
	}
}

// advanceGoal takes the current request as the goal, if that is newer and not stored.
func (r *replay) advanceGoal() bool {
	t := r.s.requested()
	if t.Ordinal <= max(r.goal.Ordinal, r.base.Ordinal) || r.s.store.Find(t.Digest) != nil {
		return false
	}
	r.goal = t
	r.s.step(func(k *keeper.Keeper) { k.KeepSpooled(r.base.Ordinal, t.Ordinal) })
	return true
}

// compute stores the checkpoint of the goal, or of a later one.
func (r *replay) compute(ctx context.Context) error {
	if r.rounds++; r.rounds > 3 {
		r.s.tooSlow("the other replicas discard their history before this replica has caught up from a checkpoint; " +
			"raise queues.history_bytes on them, and limits.history")
	}
	r.gap, r.setback = 0, 0
	r.s.long.setReplay(&transfer.Progress{Ordinal: r.goal.Ordinal, Phase: transfer.PhaseReplay})
	for {
		if err := r.execute(ctx); err != nil {
			return err
		}
		m, sum, err := r.fetchHead(ctx)
		if err != nil {
			return err
		} else if m.Ordinal == r.goal.Ordinal {
			return r.assemble(ctx, m, sum)
		}
	}
}

// call runs work on the application's goroutine.
func (r *replay) call(ctx context.Context, work func(delivery.Replayer) error) error {
	return r.s.application.Replay(ctx, r.goal, work)
}

// begin makes sure that the application's state descends from the base, and finds its position.
func (r *replay) begin(ctx context.Context) error {
	from := r.s.store.Find(r.base.Digest)
	if from == nil {
		return errors.New("the fetched checkpoint is damaged")
	}
	c, err := r.s.readWith(from, func(head []byte) (*delivery.Due, bool, error) { return parseHead(head, 0) })
	if err != nil {
		return err
	}
	position, base, goal := make(chan uint64, 1), r.base.Ordinal, r.goal.Ordinal
	err = r.call(ctx, func(a delivery.Replayer) error {
		if at, ok := a.Position(base); ok && at <= goal {
			position <- at
			return nil
		}
		position <- base
		return a.Restore(c)
	})
	if err == nil {
		r.at = <-position
	}
	return err
}

// execute brings the application to the goal, which moves meanwhile.
func (r *replay) execute(ctx context.Context) error {
	if err := r.begin(ctx); err != nil {
		return err
	}
	begun, first := time.Now(), r.at
	for {
		if r.advanceGoal() {
			r.watchGap()
		}
		if r.at == r.goal.Ordinal {
			return nil
		}
		p := &transfer.Progress{Ordinal: r.goal.Ordinal, Phase: transfer.PhaseReplay, Replay: r.goal.Ordinal - r.at}
		if r.at > first {
			p.LeftS = time.Since(begun).Seconds() * float64(p.Replay) / float64(r.at-first)
		}
		r.s.long.setReplay(p)
		batch, _, err := r.spool.Read(ctx, r.at)
		if err != nil {
			return err
		}
		if end := slices.IndexFunc(batch, func(x app.Record) bool { return x.Ordinal > r.goal.Ordinal }); end >= 0 {
			batch = batch[:end]
		}
		last := batch[len(batch)-1].Ordinal
		if err := r.call(ctx, func(a delivery.Replayer) error { return a.Deliver(batch) }); err != nil {
			return err
		}
		r.at = last
	}
}

// watchGap warns if the goal moves faster than the application.
func (r *replay) watchGap() {
	gap := r.goal.Ordinal - r.at
	if r.setback++; gap < r.gap {
		r.setback = 0
	}
	if r.gap = gap; r.setback > 3 {
		r.s.tooSlow("the application executes the missed updates more slowly than new ones arrive; lower the load until " +
			"the replica has caught up, or make the application faster")
	}
}

// fetchHead returns the goal's manifest and the stream's digest there. The manifest is zero if the goal has moved.
func (r *replay) fetchHead(ctx context.Context) (m merkle.Manifest, sum [32]byte, err error) {
	agent := r.s.agent
	r.s.long.setReplay(&transfer.Progress{Ordinal: r.goal.Ordinal, Phase: transfer.PhaseReplay})
	agent.Hold(transfer.Assembling)
	agent.Passed(r.goal.Ordinal - 1)
	agent.Fetch(r.goal)
	for deadline, total := time.Now().Add(headPatience), uint64(0); ; {
		if m, first, ok := agent.Head(); ok && m.Digest() == r.goal.Digest {
			due, _, err := parseStreamHead(first)
			if err != nil {
				return m, sum, err
			}
			return m, due.Digest, nil
		}
		switch p := agent.Progress(); {
		case r.advanceGoal():
			return m, sum, nil
		case p.Why != "":
			return m, sum, errors.New(p.Why)
		case p.Total != total:
			deadline, total = time.Now().Add(headPatience), p.Total
		case time.Now().After(deadline):
			return m, sum, errors.New("no replica has sent the newest checkpoint's head")
		}
		if err := chans.Sleep(ctx, pollInterval); err != nil {
			return m, sum, err
		}
	}
}

// assemble completes the transfer of the goal with the application's snapshot.
func (r *replay) assemble(ctx context.Context, m merkle.Manifest, sum [32]byte) error {
	r.s.long.setReplay(nil)
	taken, err := r.snapshot(ctx)
	if err != nil {
		return err
	}
	to := &supplier{ctx: ctx, agent: r.s.agent, target: r.goal, next: m.HeadBlocks(), block: make([]byte, 0, m.BlockSize)}
	_, err = taken.WriteTo(to)
	err = errors.Join(err, delivery.Guarded(func() error { taken.Release(); return nil }))
	if err == nil {
		err = to.flush()
	}
	if errors.Is(to.err, transfer.ErrDiffers) || err == nil && to.next != m.Count() {
		// The next checkpoint is loaded by the same Restore, so the state stays in doubt until a quorum confirms it.
		r.s.o.Records.Step(recovery.Event{Kind: recovery.Dissent, Ordinal: m.Ordinal})
		r.s.SaveRecovery()
		return errors.Join(transfer.ErrDiffers, r.call(ctx, delivery.Replayer.Differed))
	} else if err != nil {
		return err
	}
	at := delivery.Position{Ordinal: m.Ordinal, Digest: sum}
	if err := r.call(ctx, func(a delivery.Replayer) error { a.Matched(at); return nil }); err != nil {
		return err
	}
	r.s.o.Log.Info("computed a recent checkpoint from the fetched one", "ordinal", m.Ordinal, "from", r.base.Ordinal)
	r.s.agent.Hold(transfer.NotHeld)
	return r.awaitInstalled(ctx)
}

// awaitInstalled waits until the goal is durable and installed. Replaying further before that would cost a Restore.
func (r *replay) awaitInstalled(ctx context.Context) error {
	for r.s.store.Find(r.goal.Digest) == nil {
		if p := r.s.agent.Progress(); !p.Active() && r.s.store.Find(r.goal.Digest) == nil {
			return errors.New("cannot store the computed checkpoint: " + p.Why)
		}
		if err := chans.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
	for deadline := time.Now().Add(installPatience); time.Now().Before(deadline); {
		if r.s.application.Standing().State == delivery.Following {
			break
		}
		if err := chans.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
	return nil
}

// snapshot captures the application's state at the goal.
func (r *replay) snapshot(ctx context.Context) (app.Snapshot, error) {
	result, ordinal := make(chan app.Snapshot), r.goal.Ordinal
	failed := make(chan error, 1)
	go func() {
		failed <- r.call(ctx, func(a delivery.Replayer) error {
			taken, err := a.Snapshot(ordinal)
			if err != nil {
				return err
			}
			select {
			case result <- taken:
			case <-ctx.Done():
				taken.Release()
			}
			return nil
		})
	}()
	select {
	case taken := <-result:
		<-failed
		return taken, nil
	case err := <-failed:
		return nil, errors.Join(err, ctx.Err())
	}
}

// supplier cuts a snapshot into the blocks of a transfer.
type supplier struct {
	ctx    context.Context
	agent  *transfer.Agent
	target transfer.Target
	next   int    // number of block
	block  []byte // its capacity is the block size
	err    error
}

var _ io.Writer = (*supplier)(nil)

// Write implements io.Writer.
func (s *supplier) Write(b []byte) (written int, err error) {
	for len(b) > 0 && s.err == nil {
		n := min(len(b), cap(s.block)-len(s.block))
		s.block, b, written = append(s.block, b[:n]...), b[n:], written+n
		if len(s.block) == cap(s.block) {
			_ = s.flush() // it sets s.err
		}
	}
	return written, s.err
}

// flush supplies the block, unless it is empty.
func (s *supplier) flush() error {
	if s.err == nil {
		s.err = s.ctx.Err()
	}
	if s.err == nil && len(s.block) > 0 {
		s.err = s.agent.Supply(s.target, s.next, s.block)
		s.next, s.block = s.next+1, s.block[:0]
	}
	return s.err
}
