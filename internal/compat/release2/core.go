package release2

import (
	"time"

	frozen "github.com/primebft/prime/internal/compat/release2/core"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Behaviour is what the logs of release 2 begin with.
const Behaviour = frozen.Behaviour

// Core is a replica of release 2 that takes and gives what one of today does.
type Core struct{ Shared }

// Shared is the adapter that both releases use. The engine detects features by methods, so those that release 1
// lacks (EndBy and Save) belong to Core. The frozen replica stays embedded, because the host reads a field by its name.
type Shared struct{ *frozen.Replica }

var _ core.Machine = (*Core)(nil)

// New returns a replica that has seen nothing. It is an error if the configuration cannot work.
func New(cfg core.Config) (*Core, error) {
	s, err := NewShared(cfg, false)
	if err != nil {
		return nil, err
	}
	return &Core{s}, nil
}

// NewShared is like New, and selects the behaviour of release 1 if release1 is set.
func NewShared(cfg core.Config, release1 bool) (Shared, error) {
	c := config(cfg)
	c.Release1 = release1
	r, err := frozen.New(c)
	return Shared{r}, err
}

// EndBy says which updates end the epoch.
func (c *Core) EndBy(decides func(payload []byte, ordered int64) bool) { c.SetEnd(decides) }

// Step implements core.Machine.
func (c Shared) Step(now clock.Instant, in core.Input, out *effect.Output) {
	c.Replica.Step(now, input(in), out)
}

// Save writes what the replica has to remember, for today's core.
func (c *Core) Save(w *section.Writer) { c.WriteSections(w) }

// The conversions below name every field of the new types once: they stop compiling when one is added, until somebody
// has decided what releases 1 and 2 take it for.

func config(c core.Config) frozen.Config {
	type fields = struct {
		Self         group.ID
		Group        group.Group
		Epoch        uint32
		Incarnations []uint32
		Limits       core.Limits
		Timing       core.Timing
		Wall         int64
		Seed         [32]byte
		Check        bool
		Pacing       core.Pacing // it has its own
		Rules        int         // it knows only its own
	}
	f := fields(c)
	return frozen.Config{Self: f.Self, Group: f.Group, Epoch: f.Epoch, Incarnations: f.Incarnations,
		Limits: limits(f.Limits),
		Timing: timing(f.Timing), Wall: f.Wall, Seed: f.Seed, Check: f.Check}
}

func limits(l core.Limits) frozen.Limits {
	type fields = struct {
		UpdateBytes        int
		RequestBytes       int
		RequestUpdates     int
		EagerBytes         int
		InFlight           int
		PendingBytes       int
		Sessions           int
		SessionWindow      int
		OrdinalWindow      int
		History            int
		HistoryBytes       int
		CheckpointOrdinals int
		CheckpointBytes    int
		CheckpointTime     time.Duration
		Recon              bool
		SessionGrace       time.Duration `json:",omitempty"`
		NamedBytes         int           // its proposals name nothing
		OriginRate         int           // it has no rates
		UpdateRate         int
		ProposalRate       int
		CheckpointInterval time.Duration
	}
	f := fields(l)
	return frozen.Limits{UpdateBytes: f.UpdateBytes, RequestBytes: f.RequestBytes, RequestUpdates: f.RequestUpdates,
		EagerBytes: f.EagerBytes, InFlight: f.InFlight, PendingBytes: f.PendingBytes, Sessions: f.Sessions,
		SessionWindow: f.SessionWindow, OrdinalWindow: f.OrdinalWindow, History: f.History, HistoryBytes: f.HistoryBytes,
		CheckpointOrdinals: f.CheckpointOrdinals, CheckpointBytes: f.CheckpointBytes, CheckpointTime: f.CheckpointTime,
		Recon: f.Recon, SessionGrace: f.SessionGrace}
}

func timing(t core.Timing) frozen.Timing {
	type fields = struct {
		Request, Ack, Summary, Matrix, Propose time.Duration
		Retransmit                             time.Duration
		Fetch                                  time.Duration
		Recon                                  time.Duration
		Suspect                                core.Suspect
	}
	f := fields(t)
	return frozen.Timing{Request: f.Request, Ack: f.Ack, Summary: f.Summary, Matrix: f.Matrix, Propose: f.Propose,
		Retransmit: f.Retransmit,
		Fetch:      f.Fetch, Recon: f.Recon, Suspect: judgement(f.Suspect)}
}

func judgement(s core.Suspect) frozen.Suspect {
	type fields = struct {
		KLat                                        int
		Delta, Floor, Ping, Check, Window, MaxStall time.Duration
		Pace, Overdue                               time.Duration `json:",omitempty"`
	}
	f := fields(s)
	return frozen.Suspect{KLat: f.KLat, Delta: f.Delta, Floor: f.Floor, Ping: f.Ping, Check: f.Check, Window: f.Window,
		MaxStall: f.MaxStall, Pace: f.Pace, Overdue: f.Overdue}
}

func input(in core.Input) frozen.Input {
	type fields = struct {
		Message      *wire.Envelope
		Submit       []wire.Update
		Resumed      *core.Resumed
		Done         *effect.Done
		Transfer     bool
		Checkpointed *core.Checkpointed
		Restored     *effect.State
	}
	f := fields(in)
	same := frozen.Input{Message: wire.ClampStatus(f.Message), Submit: f.Submit, Done: f.Done, Transfer: f.Transfer,
		Checkpointed: (*frozen.Checkpointed)(f.Checkpointed), Restored: f.Restored}
	if f.Resumed != nil {
		type fields = struct {
			Wall    int64
			Timing  core.Timing
			Unclean bool // nothing leaves it early
		}
		r := fields(*f.Resumed)
		same.Resumed = &frozen.Resumed{Wall: r.Wall, Timing: timing(r.Timing)}
	}
	return same
}
