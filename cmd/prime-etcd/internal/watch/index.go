package watch

import (
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/pkg/v3/adt"
)

type watchSet map[*watch]struct{}

// index finds the watches of a key.
type index struct {
	keys   map[string]watchSet
	ranges adt.IntervalTree // each value is a watchSet
}

func newIndex() index { return index{keys: map[string]watchSet{}, ranges: adt.NewIntervalTree()} }

func (w *watch) interval() adt.Interval {
	return adt.NewStringAffineInterval(string(w.Key), string(w.End))
}

func (x *index) add(w *watch) {
	if w.End == nil {
		if x.keys[string(w.Key)] == nil {
			x.keys[string(w.Key)] = watchSet{}
		}
		x.keys[string(w.Key)][w] = struct{}{}
	} else if found := x.ranges.Find(w.interval()); found != nil {
		found.Val.(watchSet)[w] = struct{}{}
	} else {
		x.ranges.Insert(w.interval(), watchSet{w: {}})
	}
}

func (x *index) remove(w *watch) {
	if w.End == nil {
		if delete(x.keys[string(w.Key)], w); len(x.keys[string(w.Key)]) == 0 {
			delete(x.keys, string(w.Key))
		}
		return
	}
	set := x.ranges.Find(w.interval()).Val.(watchSet)
	if delete(set, w); len(set) == 0 {
		x.ranges.Delete(w.interval())
	}
}

// match visits the watches of the events of one type. A range that has matched is taken out of the tree until the
// last event, so the cost is that of the events plus that of the matching watches, and not their product.
func (x *index) match(events []*mvccpb.Event, kind mvccpb.Event_EventType, visit func(*watch)) {
	var matched []adt.IntervalValue
	for i, e := range events {
		if e.Type != kind {
			continue
		}
		for w := range x.keys[string(e.Kv.Key)] {
			visit(w)
		}
		if x.ranges.Len() == 0 {
			continue
		}
		before := len(matched)
		x.ranges.Visit(adt.NewStringAffinePoint(string(e.Kv.Key)), func(r *adt.IntervalValue) bool {
			for w := range r.Val.(watchSet) {
				visit(w)
			}
			if i < len(events)-1 {
				matched = append(matched, *r)
			}
			return true
		})
		for _, r := range matched[before:] {
			x.ranges.Delete(r.Ivl)
		}
	}
	for _, r := range matched {
		x.ranges.Insert(r.Ivl, r.Val)
	}
}
