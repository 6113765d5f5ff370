package delivery

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/database"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
)

// Options are what a Deliverer is given. None of the functions may wait.
type Options struct {
	App         app.Application
	Cluster     [32]byte // its ID
	Self        group.ID
	Epoch       uint32 // in which the stream began
	Running     uint32 // the epoch that runs
	Version     int    // … and as which version of itself the application acts in it
	Rules       int    // protocol version of the epoch that runs
	Records     *Records
	Replies     *reply.Store
	Checkpoints Checkpoints
	Log         *slog.Logger
	Clock       Clock // nil: the monotonic clock of the machine

	// Take takes all that the core has executed since the last call, whose slice it may use again, and Ready has a
	// token when there may be something to take.
	Take  func(spare []effect.Delivery) []effect.Delivery
	Ready <-chan struct{}

	// History has the records of the epoch, for an application that has no way to state that it lacks; nil: they are not
	// kept. Later says that a checkpoint with the records of earlier epochs comes first.
	History *history.File
	Later   bool

	// Admits returns an error if a process of this way may not attach; since is its SnapshotsSince. Uses is told the way
	// of the application before its first result or checkpoint, and may wait for the disk. Both may be nil.
	Admits func(way app.Way, since int) error
	Uses   func(way app.Way)

	// Wrong says that a separate process or a database may have a state that f+1 other replicas have contradicted.
	Wrong bool
	// LostState says that the replica has no state of its own from an earlier run, so a database is not resumed either.
	LostState bool

	// Asks reports whether a client may ask this replica for its results.
	Asks func(client [32]byte) bool

	Progress  func()            // something has been recorded, or the application has dealt with something
	Missed    func(upTo uint64) // the application will not be given what was executed up to an ordinal
	Request   func()            // has a transfer point ordered
	Replaying func() bool       // what the replica was given before its start is being given to it again
	Broke     func(error)       // the log cannot be used: called once
	Crash     func(error)       // the application has a defect, with which the replica cannot go on: called once at most
}

// Deliverer hands what the core executed to the records, and the records to the application.
type Deliverer struct {
	o       Options
	calls   application            // the application, as the goroutine that calls it sees it
	failure atomic.Pointer[string] // why the application is not called any more
	taking  atomic.Bool            // the application has come to a checkpoint that is due, and is at its snapshot
	// interrupted says that the replica ends, and the application is given nothing more.
	interrupted atomic.Bool
	worked      bool // it has executed something since it went on from a checkpoint
	versions    versions
	queries     *queries      // that wait for the application
	panicked    bool          // … which did so at one of them
	ended       chan struct{} // closed when the application will never be called again

	has        app.Position    // last record whose effect the application has
	recent     *history.Window // of an application without snapshots
	outgrown   atomic.Bool     // see measure
	unrecorded uint64          // records up to here predate feature.CheckpointContent, and stay out of recent
	reported   bool            // Options.Uses has been called

	db        *database.Store // nil unless the application is an app.Database
	dbErr     error           // see Err
	overtaken atomic.Uint64   // ordinal of the last checkpoint that was due while db was ahead

	// State of RecordStep.
	executed []effect.Delivery // spare memory
	// missing is a checkpoint that the stream must install and that is not here. A replica that replays its log has only
	// the checkpoint that it installed last.
	missing error

	// State of DeliverStep.
	turn     turn
	replies  []reply.Reply   // spare memory
	recovery *recovery       // nil unless the application waits for a checkpoint
	change   <-chan struct{} // after an idle step: closed when Records has changed
	stop     <-chan struct{} // of Deliver; nil if the caller runs the steps itself
}

func newDeliverer(o Options, calls application) *Deliverer {
	if o.Clock == nil {
		o.Clock = systemClock{time.Now()}
	}
	d := &Deliverer{o: o, calls: calls, queries: newQueries(o.Clock), ended: make(chan struct{})}
	d.recent = history.NewWindow(recentBytes)
	calls.attend(o.Request, o.Records.restart)
	if p, ok := o.App.(process); ok {
		p.Govern(o.Version, o.Admits)
	}
	return d
}

// New returns the deliverer of a replica. The caller runs Record and Deliver, each on a goroutine of its own, or
// calls RecordStep and DeliverStep itself.
func New(o Options) *Deliverer {
	d := newDeliverer(o, newApplication(&o))
	if d.db, d.dbErr = openDatabase(o.App, o.Cluster); d.dbErr == nil {
		d.dbErr = d.enterDatabase()
	}
	o.Records.mu.Lock()
	defer o.Records.mu.Unlock()
	switch d.calls.(type) {
	case *following:
		if o.Wrong {
			o.Records.distrust()
		}
	case *plain:
		o.Records.backlog.early = o.Later
	}
	return d
}

// Succeed returns the deliverer that goes on with the same application, which notices nothing, in the next epoch. The
// old one has ended.
func (d *Deliverer) Succeed(o Options) *Deliverer {
	calls := d.calls
	if _, ok := calls.(*plain); ok { // it may have snapshots from this version on
		calls = newApplication(&o)
	}
	next := newDeliverer(o, calls)
	next.worked, next.versions, next.has = d.worked, d.versions, d.has
	// Before feature.CheckpointContent, the replicas of a process that restarted at different times have different
	// windows.
	if !IsProcess(o.App) || feature.CheckpointContent.In(d.o.Rules) {
		next.recent, next.unrecorded = d.recent, d.unrecorded
	} else {
		next.unrecorded = o.Records.Position().Ordinal
	}
	next.measure()
	next.versions.before = d.o.Version
	next.failure.Store(d.failure.Load())
	if next.db, next.dbErr = d.db, d.dbErr; next.dbErr == nil {
		next.dbErr = next.enterDatabase()
	}
	if next.db.Resuming() { // the epoch's first checkpoint decides whether it does
		o.Records.abandon()
	}
	if o.History != nil { // the stream is at the end of the previous epoch, or about to jump there
		before := int64(0)
		if d.o.History != nil {
			before = d.o.History.Size()
		}
		o.History.Follow(o.Records.Position().Ordinal, before)
	}
	return next
}

// Ended is closed when the application will never be called again.
func (d *Deliverer) Ended() <-chan struct{} { return d.ended }

// Taking reports whether the application has come to a checkpoint that is due, and is at its snapshot.
func (d *Deliverer) Taking() bool { return d.taking.Load() }

// Interrupt ends a call of the application that waits for something outside of it.
func (d *Deliverer) Interrupt() {
	d.interrupted.Store(true)
	if a, ok := d.o.App.(app.Interrupter); ok {
		a.Interrupt()
	}
}

// Name is the application as people know it: what its String says, or its type.
func (d *Deliverer) Name() string {
	if s, ok := d.o.App.(fmt.Stringer); ok {
		return s.String()
	}
	return fmt.Sprintf("%T", d.o.App)
}

// errUnread says that the data of a checkpoint could not be read.
var errUnread = errors.New("cannot read the checkpoint")

// mostReads is how often a checkpoint is read: a damaged one is fetched from other replicas.
const mostReads = 4

// jump lets the application follow a jump.
func (d *Deliverer) jump(to *jump) error {
	defer d.o.Records.relived()
	d.versions.told = false
	for reads := 1; ; reads++ {
		err := d.install(to)
		if !errors.Is(err, errUnread) || reads == mostReads {
			return err
		}
		d.o.Log.Warn("cannot read a checkpoint to its end; trying to get it from other replicas", "error", err)
		again, missing := d.o.Checkpoints.After(to.at.Ordinal)
		if missing != nil || again.Open == nil {
			return errors.Join(err, missing)
		}
		to = again.jump()
	}
}

// install gives the application the state of a checkpoint: records are replayed, and only a snapshot is restored.
func (d *Deliverer) install(to *jump) error {
	content, release, err := to.identify()
	defer release()
	d.unrecorded = 0
	if err != nil {
		return fmt.Errorf("%w of ordinal %d: %w", errUnread, to.at.Ordinal, err)
	}
	switch records := content == History || content == Recent; {
	case records && IsProcess(d.o.App):
		return d.replayToProcess(to)
	case content == History && d.calls.way() != app.OwnWay:
		return d.replay(to)
	case records:
		to = &jump{at: to.at}
	}
	d.recent.Reset()
	return d.skipTo(to)
}

// skipTo lets the application continue after a record without the records up to there.
func (d *Deliverer) skipTo(to *jump) error {
	d.has = to.at
	d.o.Missed(to.at.Ordinal)
	d.worked = false
	if d.db != nil {
		c := database.Point{At: to.at, Epoch: max(d.o.Running, to.begins), Time: to.time, Sum: to.sum}
		if restored, err := installDatabase(d.db, c, to.open); !restored {
			return err
		}
	} else if err := d.calls.jump(to.at, to.open); err != nil {
		return err
	}
	if d.calls.lost() {
		d.o.Log.Info("the application is missing earlier records and is waiting for a transfer point",
			"ordinal", to.at.Ordinal+1)
	} else {
		d.o.Log.Info("the application resumes from a checkpoint", "next", to.at.Ordinal+1, "way", d.calls.way().String())
	}
	return nil
}

// checkpoint has a checkpoint made of the state that the application has now, if one is due.
func (d *Deliverer) checkpoint(due *Due) error {
	if due == nil {
		return nil
	}
	due.Worked = d.worked
	d.taking.Store(true)
	defer d.taking.Store(false)
	var taken app.Snapshot
	err := Guarded(func() (err error) {
		taken, err = d.snapshot(due)
		return err
	})
	switch {
	case errors.Is(err, app.ErrNoSnapshot) && due.Sketch:
	case errors.Is(err, app.ErrNoSnapshot):
		d.o.Log.Warn("skipped a checkpoint because the application provided no snapshot", "ordinal", due.State.Ordinal,
			"why", err)
		d.o.Checkpoints.Miss(due)
		return nil
	case err != nil:
		return fmt.Errorf("the application cannot create a snapshot: %w", err)
	}
	if taken != nil && d.stop != nil {
		taken = &snapshot{Snapshot: taken, stop: d.stop}
	}
	if due.Sketch {
		d.o.Checkpoints.Sketch(due, taken)
		return nil
	}
	d.o.Checkpoints.Make(due, taken)
	return nil
}

// snapshot is the application's part of a checkpoint, nil if it has none. It sets due.Content.
func (d *Deliverer) snapshot(due *Due) (taken app.Snapshot, err error) {
	content := Snapshot
	switch {
	case !d.declared():
		err = fmt.Errorf("%w: no process has attached yet", app.ErrNoSnapshot)
	case d.calls.way() == app.NoWay:
		taken, content, err = d.records(due)
	case d.db != nil:
		taken, err = d.databaseSnapshot(due)
	default:
		taken, err = d.calls.snapshot(due)
	}
	if due.Content = Nothing; taken != nil {
		due.Content = content
	}
	return taken, err
}

// declared reports whether the way of the application is known.
func (d *Deliverer) declared() bool {
	p, ok := d.o.App.(process)
	return !ok || p.Declared()
}

// report calls Options.Uses after the application has dealt with something.
func (d *Deliverer) report() {
	if !d.reported && d.o.Uses != nil && d.declared() && !ended(d.stop) {
		d.reported = true
		d.o.Uses(d.calls.way())
	}
}

// fail stops calling the application, for good: it has not seen what follows, so it can no longer answer correctly. A
// defect or a failed database ends the replica, so that its supervisor notices.
func (d *Deliverer) fail(err error) Step {
	why, delivered := err.Error(), d.o.Records.app().taken
	d.failure.Store(&why)
	if app.DatabaseOf(d.o.App) != nil {
		d.dbErr = err
	}
	var defect *Defect
	running := !ended(d.stop) // an epoch that is ending passes the failure on to the next
	switch {
	case running && errors.As(err, &defect):
		d.o.Log.Error("the application has a bug, so this replica is stopping; the other replicas continue without it",
			"delivered_up_to", delivered, "error", why, "stack", string(defect.Stack))
		d.o.Crash(err)
	case running && d.dbErr != nil:
		d.o.Log.Error("the application has failed, so this replica is stopping; the other replicas continue without it",
			"delivered_up_to", delivered, "error", why)
		d.o.Crash(err)
	default:
		d.o.Log.Error("the application has failed; this replica continues to take part in ordering, but refuses clients",
			"delivered_up_to", delivered, "error", why)
	}
	d.o.Records.giveUp()
	d.o.Progress()
	return Finished
}

// sayBehind logs that the application has been given all that it will be for now, if that is because it was too slow.
func (d *Deliverer) sayBehind() {
	b := d.o.Records.app()
	switch {
	case b.state != Behind:
	case d.calls.way() == app.NoWay:
		d.o.Log.Error("the application is too far behind and gets no more records, unless they are still held; this "+
			"replica continues to take part in ordering, but refuses clients", "missed_from", b.until+1)
	default:
		d.o.Log.Warn("the application is too far behind and must catch up as after an outage; this replica refuses "+
			"clients until then", "missed_from", b.until+1, "way", d.calls.way().String())
	}
}

// reply publishes the results of a batch, and the updates that took no effect or whose result is unknown. Results
// are copied to memory of their own: the application may use its buffers again, and a short result that is part of a
// long payload does not keep that.
func (d *Deliverer) reply(replies []reply.Reply, batch []app.Record, results [][]byte, dropped []effect.Refusal) []reply.Reply {
	size := 0
	for i := range batch {
		r := &batch[i]
		if !r.Update() || !d.o.Asks(r.Client) {
			continue
		}
		if isUnknown(results[i]) {
			dropped = append(dropped, effect.Refusal{Client: r.Client, Seq: r.Seq, Why: reply.Unknown})
			continue
		}
		size += len(results[i])
		replies = append(replies, reply.Reply{
			Key: reply.Key{Client: r.Client, Seq: r.Seq}, Epoch: r.Epoch, Ordinal: r.Ordinal, Index: r.Index,
			Result: results[i],
		})
	}
	block := make([]byte, 0, size)
	for i := range replies {
		from := len(block)
		block = append(block, replies[i].Result...)
		replies[i].Result = block[from:len(block):len(block)]
	}
	if len(replies) > 0 {
		d.o.Replies.Put(replies)
	}
	if len(dropped) > 0 {
		d.o.Replies.Refuse(dropped)
	}
	return replies
}

// ended reports whether a channel is closed.
func ended(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
