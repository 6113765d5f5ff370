package apptest

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/primebft/prime/app"
)

// heldViews is the number of batches for which each view stays open.
const heldViews = 3

// viewer returns the app.Viewer that a replica would use, or nil.
func (a *instance) viewer() app.Viewer {
	var outer any = a.Application
	if a.db != nil {
		outer = a.db
	}
	if v, ok := outer.(app.Viewer); ok && v.OffersViews(outer) {
		return v
	}
	return nil
}

// heldView is an open view, with the application's answers at the time of its capture.
type heldView struct {
	app.View
	want *trace
}

// checkViews is the script that opens a view after each batch. Each view must give the answers that the application
// gave then, at once and after each of the next batches.
func (s *session) checkViews() {
	a := s.create(1)
	s.begin("OffersViews")
	viewer, opened := a.viewer(), false
	var held []heldView
	release := func(count int) {
		for range count {
			v := held[0]
			held = held[1:]
			v.Release()
		}
	}
	defer func() { release(len(held)) }() // after a failure, Close may wait for them
	for n := 0; n < len(s.in.entries); {
		n, _ = s.deliver(a, n, s.in.next(n, endOfBatch))
		s.begin("View")
		v, err := viewer.View()
		switch {
		case errors.Is(err, app.ErrNoView), errors.Is(err, app.ErrViewLater):
		case err != nil:
			s.fail(Failure, "View failed: %v", err)
		case v == nil:
			s.fail(Failure, "View returned neither a view nor an error")
		default:
			held, opened = append(held, heldView{View: v}), true
			held[len(held)-1].want = s.answers(a, n)
		}
		for _, v := range held {
			s.compareView(v)
		}
		s.begin("Release")
		release(max(0, len(held)-heldViews))
	}
	release(len(held))
	if !opened && len(s.in.entries) > 0 {
		s.skip("views: View always returned app.ErrNoView or app.ErrViewLater")
	}
}

func (s *session) compareView(v heldView) {
	for _, at := range v.want.order {
		s.begin(querying)
		s.asking = at.query
		data, ok, err := v.QueryFrom(context.Background(), at.caller, slices.Clip([]byte(at.query)))
		if err != nil {
			s.fail(Failure, "the query %s failed on a view: %v", quote([]byte(at.query), 0), err)
		}
		got := value{refused: !ok}
		if ok {
			got.data = bytes.Clone(data)
		}
		if want := v.want.values[at]; !want.equal(got) {
			s.fail(ViewDiffers, "a view of the state after %d records answers %s with %s, but the application answered %s",
				at.records, quote([]byte(at.query), 0), got.quote(0), want.quote(0))
		}
	}
}
