package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/apply/database"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/running"
	"github.com/primebft/prime/internal/running/invocation"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/errkind"
)

var followUsage = usage{"follow", "-cluster FILE -key FILE -dir DIR [-once]",
	"keep a verified copy of the cluster's database current, for other programs to read"}

// copier is one run of follow.
type copier struct {
	program Program
	admin   string
	once    bool
	timeout time.Duration

	on        *invocation.Invocation
	config    follow.Config
	dir       *copyDir
	status    statusPrinter
	reachable time.Time     // when the copy could last make progress, or the start
	lockedAt  time.Time     // reachable at the first lock since the copy last advanced; zero if there was none
	applied   uint64        // the highest ordinal of any session
	loaded    atomic.Uint64 // the checkpoint from which this session has filled an empty database, or 0
}

func (p Program) follow(on *invocation.Invocation, args []string) error {
	c := &copier{program: p, reachable: time.Now()}
	set := followUsage.flags(on, &c.status.asJSON)
	cluster := set.String("cluster", "", "the cluster's cluster.toml `file`, which is kept current")
	key := set.String("key", "", "the `file` with a reader's private key")
	dir := set.String("dir", "", "a new or empty `directory` for the copy, or that of an earlier run")
	set.BoolVar(&c.once, "once", false, "exit when the copy has every update that was acknowledged before the start")
	set.DurationVar(&c.timeout, "timeout", time.Minute,
		"with -once, how long to wait for a quorum of replicas or for a lock; 0 for no limit")
	set.StringVar(&c.admin, "admin", "", "`address` for metrics and health checks")
	rest, err := parse(set, args, "cluster", "key", "dir")
	switch {
	case err != nil:
		return err
	case len(rest) > 0:
		return invalid("unexpected argument %s; pass only flags, or see follow -help", rest[0])
	case c.timeout < 0:
		return invalid("-timeout is negative; pass a duration such as 5m, or 0 for no limit")
	}
	c.config, err = follow.Load(*cluster, *key)
	if err != nil {
		return errkind.Invalid(err)
	}
	c.dir, err = openCopyDir(*dir, func(dir string) (*opened, error) {
		return p.openDatabase(dir, c.config.Cluster, on.Log)
	})
	if err != nil {
		return err
	}
	defer c.dir.lock.Release()
	return running.Unattended(on, func(on *invocation.Invocation, _ func() []prime.Trouble) error {
		c.on, c.status.on = on, on
		c.config.DataDir, c.config.Log = c.dir.path, on.Log
		systemd := running.NewSupervisor(on.Log)
		systemd.Tell("READY=1")
		defer systemd.Inform(c.status.line)()
		return c.run()
	})
}

// run follows the cluster. It starts again after another program has locked the database, and after a rollback.
func (c *copier) run() error {
	for {
		before := c.status.currentAt
		err := c.session()
		switch interrupted := c.on.Context.Err() != nil && errors.Is(err, context.Canceled); {
		case interrupted && c.once:
			return fmt.Errorf("interrupted: %s is not current; repeat the command to continue", c.dir.database())
		case interrupted:
			return nil
		case errors.Is(err, follow.ErrDiverged):
			return err
		case errors.Is(err, follow.ErrGivenUp) && c.status.currentAt.After(before):
			c.on.Log.Warn("the cluster may have discarded updates that the copy has; following it again", "why", err)
		case errors.Is(err, errkind.ErrLocked):
			// A copy that waits for the lock seems to be catching up, which must not restart the timeout.
			c.lockedAt = cmp.Or(c.lockedAt, c.reachable)
			c.reachable = c.lockedAt
			if err := c.wait(copyStatus{State: stateLocked, Reason: "another program has locked it"}); err != nil {
				return err
			}
			_ = chans.Sleep(c.on.Context, progressEvery) // the next session notices a signal
		default:
			return err
		}
	}
}

// session opens the database, follows the cluster, and leaves no content that is known to be wrong.
func (c *copier) session() error {
	if err := c.on.Context.Err(); err != nil {
		return err
	}
	o, err := c.program.openDatabase(c.dir.path, c.config.Cluster, c.on.Log)
	if err != nil {
		return err
	}
	if err := c.prepare(o); err != nil {
		return errors.Join(err, o.close())
	}
	last, err := c.follow(o)
	if last.Applied > c.applied {
		c.applied, c.lockedAt = last.Applied, time.Time{}
	}
	if errors.Is(err, follow.ErrDiverged) {
		err = c.erase(o, err)
	}
	position, unreadable := o.db.Position()
	stored, _ := database.PointOf(position) // zero without records
	err = errors.Join(cmp.Or(err, unreadable), o.close())
	continues := !c.once || errors.Is(err, errkind.ErrLocked)
	if last.Applied > 0 || stored.At.Ordinal > 0 || continues {
		c.dir.created = nil // open connections would never see a later run's file
	}
	switch {
	case err != nil && unreadable == nil:
		return errors.Join(err, c.dir.removeCreated())
	case err != nil:
		return err
	case database.IsIncomplete(position):
		return fmt.Errorf("%s is incomplete: it fell behind again, and had begun to load a checkpoint; repeat the command",
			c.dir.database())
	}
	s := c.describe(last, stateCurrent)
	s.Ordinal = stored.At.Ordinal
	return c.status.print(c.dir.database(), s)
}

// prepare checks a database before a follower uses it.
func (c *copier) prepare(o *opened) error {
	if err := c.dir.check(o); err != nil {
		return err
	}
	if db, ok := o.db.(interface{ RestoreAtomically() }); ok {
		db.RestoreAtomically()
	}
	position, err := o.db.Position()
	switch {
	case err != nil:
		return err
	case database.IsIncomplete(position): // the follower would leave the rest until it has a replacement
		err = delivery.Guarded(func() error { return database.Erase(o.db) })
	case database.IsSuspect(position):
		c.on.Log.Warn("the copy's content may be wrong; do not use it until it is current", "file", c.dir.database())
	}
	c.loaded.Store(0)
	c.config.OnJump = nil
	if len(position) == 0 { // otherwise the follower may keep the state, and skip the checkpoint's
		c.config.OnJump = c.loaded.Store
	}
	return err
}

// erase clears a copy that has diverged. Removing its files would leave the rows to programs that have them open.
func (c *copier) erase(o *opened, diverged error) error {
	if err := delivery.Guarded(func() error { return database.Erase(o.db) }); err != nil {
		return fmt.Errorf("%w; do not use %s, which cannot be emptied: %w", diverged, c.dir.database(), err)
	}
	return fmt.Errorf("%w; the content of %s has been erased", diverged, c.dir.database())
}

// describe is the function of that name, and adds a checkpoint that was loaded into an empty database.
func (c *copier) describe(f follow.Status, state copyState) copyStatus {
	s := describe(f, state)
	if loaded := c.loaded.Load(); loaded > s.Verified {
		s.Verified, s.onlyLoaded = loaded, true
	}
	return s
}

// follow runs a follower, and returns its last status. The error is nil only if -once has succeeded.
func (c *copier) follow(o *opened) (follow.Status, error) {
	f, err := follow.Start(c.config, o.app)
	if err != nil {
		return follow.Status{}, err
	}
	err = c.watch(f)
	closing := f.Close()
	if stopped := f.Err(); !errors.Is(stopped, follow.ErrClosed) { // a comparison may have failed meanwhile
		err = cmp.Or(stopped, err)
	}
	last := f.Status()
	c.config.Cluster = last.Cluster
	return last, errors.Join(err, closing)
}

// watch reports the state of the copy until the follower or the command ends.
func (c *copier) watch(f *follow.Follower) error {
	if c.admin != "" && c.admin != "off" {
		server, err := running.ServeFollower(c.admin, f, c.on.Log)
		if err != nil {
			return invalid("-admin: %w", err)
		}
		defer server.Close()
	}
	for {
		begun := time.Now()
		if err := c.await(f, f.Barrier); err != nil {
			return err
		}
		c.status.currentAt, c.reachable = begun, time.Now()
		if c.once {
			return c.await(f, f.AwaitComparison)
		}
		_ = c.status.print(c.dir.database(), c.describe(f.Status(), stateCurrent)) // the copy does not need its output
		select {
		case <-time.After(progressEvery):
		case <-f.Done():
			return f.Err()
		case <-c.on.Context.Done():
			return c.on.Context.Err()
		}
	}
}

// await makes a call that may take long, and reports the state of the copy meanwhile.
func (c *copier) await(f *follow.Follower, call func(context.Context) error) (err error) {
	pending, end := context.WithCancel(c.on.Context)
	var caller sync.WaitGroup
	caller.Go(func() {
		defer end()
		err = call(pending)
	})
	var timeout error
	for timeout == nil {
		state := probe(pending, f)
		if pending.Err() != nil {
			break
		}
		timeout = c.wait(c.describe(f.Status(), state))
	}
	end()
	caller.Wait()
	return cmp.Or(timeout, err)
}

// probe takes progressEvery to find out why the command waits. Its barrier tells whether a quorum answers.
func probe(ctx context.Context, f *follow.Follower) copyState {
	ctx, cancel := context.WithTimeout(ctx, progressEvery)
	defer cancel()
	err := f.Barrier(ctx)
	<-ctx.Done()
	switch {
	case err == nil:
		return stateComparing
	case errors.Is(err, reader.ErrBehind):
		return stateBehind
	}
	return stateNoQuorum
}

// wait reports a copy that is not current, and returns an error if -timeout has passed.
func (c *copier) wait(s copyStatus) error {
	if s.State != stateNoQuorum && s.State != stateLocked {
		c.reachable = time.Now()
	}
	if c.once && c.timeout > 0 && time.Since(c.reachable) >= c.timeout {
		return fmt.Errorf("cannot update %s within %s: %s; correct that, or raise -timeout", c.dir.database(), c.timeout,
			s.Reason)
	}
	_ = c.status.print(c.dir.database(), s) // the copy does not need its output
	return nil
}
