package apptest_test

import (
	"context"
	"maps"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/apptest"
)

// viewed is a store with views.
type viewed struct {
	*store
	capture func(*store) (app.View, error)
}

func newViewed(capture func(*store) (app.View, error)) factory {
	return func(int, string) (app.Application, error) { return &viewed{newStore(), capture}, nil }
}

func (v *viewed) OffersViews(outer any) bool { return outer == v }
func (v *viewed) View() (app.View, error)    { return v.capture(v.store) }

// queryView is a view that calls a Query method.
type queryView func([]byte) ([]byte, bool)

func (queryView) Release() {}

func (v queryView) QueryFrom(_ context.Context, _ [32]byte, payload []byte) ([]byte, bool, error) {
	result, ok := v(payload)
	return result, ok, nil
}

func copiedView(s *store) (app.View, error) {
	copied := *s
	copied.Data = maps.Clone(s.Data)
	return queryView(copied.Query), nil
}

func viewDefects() []defective {
	return []defective{
		{"view shares a map", apptest.ViewDiffers, newViewed(func(s *store) (app.View, error) {
			return queryView(new(*s).Query), nil
		})},
		{"view lacks the state", apptest.ViewDiffers, newViewed(func(*store) (app.View, error) {
			return queryView(newStore().Query), nil
		})},
		{"view is nil", apptest.ViewDiffers, newViewed(func(*store) (app.View, error) { return nil, nil })},
	}
}

func viewers() []correct {
	return []correct{
		{"views", newViewed(copiedView), ""},
		{"no view ever", newViewed(func(*store) (app.View, error) { return nil, app.ErrNoView }), "View always returned"},
	}
}
