package router

import "testing"

// Each update that home gets waits 15 ms longer for a replier than the others do.
func TestSlowReplierDoesNotKeepAClientFromHome(t *testing.T) {
	f := newFixture(t)
	f.call(0, TimedOut)
	for i := 0; i < 100 && f.Current(f.now) != home; i++ {
		u := f.submit(Route{})
		f.elapse(10 * ms)
		if u.Asked().Has(1) {
			f.elapse(15 * ms)
			u.DiscountLag(15 * ms)
		}
		f.finish(u, Executed)
	}
	f.wantCurrent("after 100 updates", 1)
}
