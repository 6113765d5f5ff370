package prime

import (
	"context"
	"errors"
	"iter"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/server/ownclient"
	"github.com/primebft/prime/internal/server/replica"
	"github.com/primebft/prime/internal/sys/health"
)

// Config is everything that a replica is started with. Package config has its parts, presets and files.
type Config = config.Config

// LoadConfig reads and checks the folder of one replica, as `prime init` and `prime join` make it. The error names every
// fault: file, line, field and remedy.
func LoadConfig(dir string) (Config, error) { return config.Load(dir) }

// LocalConfig are the settings of one replica when all of them are on one machine.
func LocalConfig() config.Node { return config.Local() }

// LANConfig are the settings of one replica when all of them are at one site.
func LANConfig() config.Node { return config.LAN() }

// WANConfig are the settings of one replica when they are at several sites.
func WANConfig() config.Node { return config.WAN() }

// Result is the outcome of an update: its place in the order, and what this replica's application returned for it.
type Result struct {
	Epoch   uint32
	Ordinal uint64
	Index   uint32
	Client  [32]byte // who submitted it: here, the replica's own key
	Seq     uint64
	Result  []byte // shared: do not change it
}

// Status is where a replica is, for people and scripts.
type Status = node.Status

// Drop is a line of Status: messages of one peer that were dropped for one reason.
type Drop = node.Drop

// Trouble is a line of Status: what the replica lacks of the machine around it, while it goes on without.
type Trouble = health.Trouble

// Replica is a running replica. Its methods may be called by many goroutines at once.
type Replica struct{ running *replica.Replica }

// Open starts a replica with its application: it takes the folder cfg.Dir, listens for peers and clients, and connects
// to its peers. The command prime reaches it by a socket in the folder, unless WithoutControlSocket is given. Faults of
// cfg are *config.Problem, all of them; ErrFolderUsed and ErrFolderInUse say that the folder cannot be used; an address
// that cannot be listened on is named. A start that fails leaves the folder as it was. If operators have changed the
// cluster since cfg was read, the replica goes on with the changed one.
func Open(cfg Config, a app.Application, options ...Option) (*Replica, error) {
	r, err := replica.Open(cfg, a, newOptions(options))
	if err != nil {
		return nil, err
	}
	return &Replica{r}, nil
}

// Submit hands in an update as this replica's own client and waits for its result. Errors: ErrOverloaded, ErrOversized,
// ErrReplicaUpdates, ErrApplication, ErrExcluded, ErrClosed and that of ctx if it has not been accepted;
// ErrOutcomeUnknown if ctx ended after it was; ErrSessionExpired. ctx alone bounds the wait.
func (r *Replica) Submit(ctx context.Context, payload []byte) (Result, error) {
	return outcome(r.running.Own().Do(ctx, ownclient.Request{Payload: payload}))
}

// Resume asks again for an update whose outcome is unknown, also after the replica was started again: it is executed at
// most once. number and payload must be those of the update; OutcomeUnknownError and SubmitNoted have the number. Do it
// before this replica's program submits 1,024 others, and after a start before any other: then ErrSessionExpired says
// that nobody can tell any longer. ErrResultLost says that the update was executed and that only its result is not
// known here.
func (r *Replica) Resume(ctx context.Context, number uint64, payload []byte) (Result, error) {
	if number == 0 {
		return Result{}, errors.New("update 0 does not exist")
	}
	return outcome(r.running.Own().Do(ctx, ownclient.Request{Payload: payload, Number: number}))
}

// outcome is that of an update as programs know it.
func outcome(result ownclient.Result, err error) (Result, error) {
	if unknown, ok := err.(*ownclient.OutcomeUnknown); ok {
		err = (*OutcomeUnknownError)(unknown)
	}
	return Result(result), err
}

// SubmitAsync is Submit for many updates under way at once: done is called exactly once with the outcome, perhaps before
// SubmitAsync returns, by a goroutine that it must not block. SubmitAsync itself waits while as many updates are under way as
// a session may have (Limits.SessionWindow). Updates that one goroutine hands in are introduced in that order.
func (r *Replica) SubmitAsync(ctx context.Context, payload []byte, done func(Result, error)) {
	r.running.Own().Submit(ctx, ownclient.Request{Payload: payload},
		func(result ownclient.Result, err error) { done(outcome(result, err)) })
}

// SubmitNoted is SubmitAsync for a program that must not execute an update twice even if it is killed itself: note is
// called with the update's number before the update can take effect, and may write it down for Resume. If it fails, the
// update is not submitted. A program that is killed while it writes must not find half a note later: write number and
// update to another file, sync that, and rename it.
func (r *Replica) SubmitNoted(ctx context.Context, payload []byte, note func(number uint64) error,
	done func(Result, error)) {
	r.running.Own().Submit(ctx, ownclient.Request{Payload: payload, Note: note},
		func(result ownclient.Result, err error) { done(outcome(result, err)) })
}

// Records returns the records of one or more whole ordinals from the given one on, and waits until there is one; 0 is the
// first that is executed after the call. Continue at the last record's ordinal plus one. The records are shared: do not
// change them. Errors: ErrRecordsGone, ErrClosed, or that of ctx.
func (r *Replica) Records(ctx context.Context, from uint64) ([]app.Record, error) {
	return r.running.Records(ctx, from)
}

// Watch yields the ordered stream record by record from an ordinal on, 0 for from now on, until the caller stops. An error,
// as of Records, is the last thing that it yields. A watcher holds up nobody: one that is too slow gets ErrRecordsGone.
func (r *Replica) Watch(ctx context.Context, from uint64) iter.Seq2[app.Record, error] {
	return func(yield func(app.Record, error) bool) {
		for {
			batch, err := r.Records(ctx, from)
			if err != nil {
				yield(app.Record{}, err)
				return
			}
			for i := range batch {
				if !yield(batch[i], nil) {
					return
				}
			}
			from = batch[len(batch)-1].Ordinal + 1
		}
	}
}

// Barrier returns when this replica's application has everything that any client was told before the call: then reading
// its state is linearizable, as far as this replica is trusted. It asks the other replicas, one round trip for all who
// wait, and orders nothing. It needs rules 4 or later. Errors: ErrClosed, ErrNoBarrier, or that of ctx.
func (r *Replica) Barrier(ctx context.Context) error { return r.running.Barrier(ctx) }

// DigestAt is the digest of the stream of records up to an ordinal (see app.Chain); false if it is no longer held.
func (r *Replica) DigestAt(ordinal uint64) ([32]byte, bool) {
	return r.running.DigestAt(ordinal)
}

// RequestTransfer has a transfer point ordered for this replica's application, an app.Transferrer: it wants to take over the state of
// the others although its replica has missed nothing. Two transfer points of one replica are at least ten seconds apart.
func (r *Replica) RequestTransfer() { r.running.RequestTransfer() }

// Status is where the replica is.
func (r *Replica) Status() Status { return r.running.Status() }

// Ready waits until the replica has gone through its log, if it ran before, and is connected to a quorum of replicas, itself included.
func (r *Replica) Ready(ctx context.Context) error { return r.running.Ready(ctx) }

// Close refuses new updates, waits until those that were accepted have their results, for Timing.Drain at most, gives clients
// a moment to read theirs, and ends the replica. An error says what was left undone.
func (r *Replica) Close() error { return r.running.Close() }

// CloseNow ends the replica at once. Updates under way get ErrOutcomeUnknown. An application that does not return from
// Deliver within a second is left behind, and the error says so; see app.Interrupter.
func (r *Replica) CloseNow() error { return r.running.CloseNow() }

// Done is closed when the replica has ended, by Close or because it crashed; Err says which.
func (r *Replica) Done() <-chan struct{} { return r.running.Done() }

// Err is nil, or why the replica has ended by itself: ErrCrashed, ErrStorage, ErrRemoved, ErrGivenUp, ErrReset,
// ErrEpochEnded or ErrStateLoss.
func (r *Replica) Err() error { return r.running.Err() }

// RenewalFile, in a replica's folder, says that the replica has forgotten what it signed, or that its key may
// be known, and which key it has once it is renewed. Until then it takes part in nothing.
const RenewalFile = "renewal.json"

// Forget notes in a replica's folder that the replica must not go on with what it remembers, or with its key.
// The next start gets it a new key, and the others' state. why is for people. The replica must not run
// meanwhile.
func Forget(cfg Config, why string) error { return replica.Forget(cfg, why) }
