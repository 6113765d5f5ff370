package monitor

import (
	"log/slog"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
)

// viewLog tells people how leaders are judged and replaced, and when this replica stood still for long: ten lines of each kind,
// then one a minute, which says how many were left out. The zero viewLog tells nothing.
type viewLog struct {
	log    *slog.Logger
	group  group.Group
	self   group.ID
	topics map[trace.Kind]*topic
}

// topic is one kind of line.
type topic struct {
	limit   *rate.Limiter
	skipped int // lines left out since the last one
}

// longStall is the shortest standstill that is worth a line, in milliseconds. Status adds up all of them.
const longStall = 100

func newViewLog(log *slog.Logger, g group.Group, self group.ID) viewLog {
	v := viewLog{log: log, group: g, self: self, topics: map[trace.Kind]*topic{}}
	for _, kind := range []trace.Kind{trace.Suspected, trace.Preinstalled, trace.Installed, trace.Stalled} {
		v.topics[kind] = &topic{limit: rate.NewLimiter(rate.Every(time.Minute), 10)}
	}
	return v
}

// note tells of e if it is of one of the kinds.
func (v *viewLog) note(e *trace.Event, suspicions []host.Suspicion) {
	t := v.topics[e.Kind]
	if t == nil || (e.Kind == trace.Stalled && e.Seq < longStall) {
		return
	}
	if !t.limit.Allow() {
		t.skipped++
		return
	}
	log := v.log
	if t.skipped > 0 {
		log = log.With("left_out", t.skipped)
		t.skipped = 0
	}
	switch e.Kind {
	case trace.Suspected:
		v.logVote(log.With("view", e.View, "leader", e.Peer.String()), e, suspicions)
	case trace.Preinstalled:
		log.Info("a quorum voted to replace the leader; view change started", "view", e.View,
			"leader", v.group.Leader(e.View).String())
	case trace.Installed:
		log.Info("new view installed", "view", e.View, "leader", v.group.Leader(e.View).String(), "from_ordinal", e.Ordinal)
	case trace.Stalled:
		log.Info("this replica stalled; the pause is excluded from its measurements of the leader", "ms", e.Seq)
	}
}

// logVote logs why this replica votes against the leader. The cases are those of judge in package core.
func (v *viewLog) logVote(log *slog.Logger, e *trace.Event, suspicions []host.Suspicion) {
	i := slices.IndexFunc(suspicions, func(s host.Suspicion) bool { return s.View == e.View })
	switch {
	case e.Reason == core.ReasonResigned:
		log.Info("the leader has resigned; voting to replace it")
	case i < 0:
		log.Warn("the leader is suspected; voting to replace it")
	case suspicions[i].Faulty:
		log.Warn("the leader is proven faulty; voting to replace it")
	case e.Peer != v.self && suspicions[i].Turnaround > suspicions[i].Limit:
		log.Warn("the leader is too slow or unreachable; voting to replace it",
			"turnaround", suspicions[i].Turnaround.Round(time.Microsecond),
			"limit", suspicions[i].Limit.Round(time.Microsecond))
	default:
		log.Warn("the leader cannot order in this view after unclean restarts; voting to replace it")
	}
}
