package rbcast

import (
	"github.com/primebft/prime/internal/core/section"
)

// version of the section of the broadcast of reports.
const version = 1

// Save writes what has to be remembered of the broadcasts of a view.
func (s *State) Save(w *section.Writer) {
	w.Begin(section.Broadcast, version)
	defer w.End()
	w.Uint(s.view)
	if s.own == nil {
		w.Message(nil)
	} else {
		w.Message(s.own)
	}
	for k := range s.instances {
		i := &s.instances[k]
		w.Flags(i.echo, i.ready, i.agreed, i.delivered != nil)
		w.Digest(i.echoOf)
		w.Digest(i.readyOf)
		w.Envelopes(i.held)
		w.Count(len(i.tallies))
		for _, t := range i.tallies {
			w.Digest(t.digest)
			w.Set(t.echo)
			w.Set(t.ready)
		}
	}
}
