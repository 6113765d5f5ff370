package host

import (
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/order"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
)

// Proposals and PREPAREs are promises about one view, and a view can be ended. So they leave before they are durable,
// where a start would know what it may have forgotten (docs/spec/ordering.md).

// early is what may leave before it is durable.
type early struct {
	reserved reservation // by the last commit of this life
	renewed  bool        // since promises were last looked at
	alone    bool        // the group has no other replica
	unclean  bool        // the life before this one did not end in order
	stopped  bool        // the log is told that this one has
}

// reservation is where a core is that a log gives: a start from there abstains from order.Reserved more ordinals of the
// view. The zero value reserves nothing.
type reservation struct{ view, executed uint64 }

// lets reports whether a message may leave now. A leader resigns its whole view after an unclean shutdown, so its
// proposals need no limit on the ordinal. With one, they would wait for the disk just when the cluster is slow.
func (e *early) lets(m wire.Message) bool {
	var view, ordinal uint64
	switch m := m.(type) {
	case *wire.PrePrepare:
		view = m.View
	case *wire.Prepare:
		view, ordinal = m.View, m.Ordinal
	default:
		return false
	}
	return view == e.reserved.view && ordinal <= e.reserved.executed+order.Reserved
}

// reserves reports whether anything may leave early with this log, in any life. Where leaders are not judged, or
// there is no other, no view can be ended.
func (j *journal) reserves() bool {
	return j != nil && feature.EarlyVotes.In(j.rules.Number) && j.began.Timing.Suspect.Ping > 0 && !j.early.alone
}

// reserve lets a commit that begins now reserve what follows on the core as it is; w may be nil.
func (h *Host) reserve(w *Write) {
	c, ok := h.core.(*core.Replica)
	if w == nil || !ok || !h.journal.reserves() || h.journal.early.stopped || h.timing.Suspect.Ping == 0 {
		return
	}
	executed, _, _ := c.Progress()
	w.at = reservation{c.InstalledView(), executed}
}

// encode encodes a message that may be signed while the log is written, once for both.
func (j *journal) encode(s *effect.Send) {
	if k := s.Msg.Kind(); j.reserves() && (k == wire.KindPrePrepare || k == wire.KindPrepare) {
		e := wire.NewEnvelope(j.header, s.Msg)
		s.Draft.Envelope, s.Draft.Content = e, e.Content
	}
}

// stop tells the log, once, that it has all that has left. Nothing leaves early from now on.
func (j *journal) stop(now clock.Instant) {
	// Before its first step a replica has not noted that the life before was unclean.
	if !j.reserves() || j.early.stopped || j.given == 0 {
		return
	}
	j.early.stopped, j.early.reserved = true, reservation{}
	j.inputs = append(j.inputs, given{step: wal.Step{Now: now, Stopped: true}})
	j.given++
}
