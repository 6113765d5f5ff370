package rbcast

import (
	"slices"

	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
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

// Load makes the state of a replica that remembers a section.
func Load(self group.ID, g group.Group, from *section.Sections) (*State, error) {
	r, err := from.Of(section.Broadcast, version)
	if err != nil {
		return nil, err
	}
	s := New(self, g)
	s.view, s.own = r.Uint(), section.Message[*wire.Report](r)
	for k := range s.instances {
		s.instances[k].load(r)
	}
	return s, r.Done()
}

func (i *instance) load(r *section.Reader) {
	var delivered bool
	r.Flags(&i.echo, &i.ready, &i.agreed, &delivered)
	i.echoOf, i.readyOf = r.Digest(), r.Digest()
	i.held = r.Envelopes(wire.KindReport)
	r.Check(!slices.Contains(i.held, nil))
	for range r.Count(len(wire.Digest{})) {
		t := tally{digest: r.Digest(), echo: r.Set(), ready: r.Set()}
		i.tallies = append(i.tallies, t)
		i.echoed, i.readied = i.echoed.Union(t.echo), i.readied.Union(t.ready)
	}
	for _, e := range i.held {
		if delivered && e != nil && e.Digest == i.readyOf {
			i.delivered = e
		}
	}
	r.Check((i.delivered != nil) == delivered)
}

// Delivered is the reports that have been delivered, by replica; nil where none has.
func (s *State) Delivered() []*wire.Envelope {
	list := make([]*wire.Envelope, len(s.instances))
	for k := range s.instances {
		list[k] = s.instances[k].delivered
	}
	return list
}
