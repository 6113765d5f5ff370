package delivery

import (
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/feature"
)

// No encoding of a record contains app.Record.Rules. The running configuration determines it for every earlier epoch,
// so each function that creates or decodes records for the application sets it from there.

// timeline returns the protocol versions of the running epoch and its predecessors.
func (o *Options) timeline() feature.Timeline {
	return feature.Timeline{Rules: o.Rules, Since: o.RulesSince}
}

// setRules completes decoded records.
func setRules(records []app.Record, t feature.Timeline) {
	for i := range records {
		records[i].Rules = t.At(records[i].Epoch)
	}
}

// SetTimeline gives a follower's adapter the protocol versions of the records that Install and Deliver pass on next.
func (a *Adapter) SetTimeline(t feature.Timeline) { a.o.Rules, a.o.RulesSince = t.Rules, t.Since }
