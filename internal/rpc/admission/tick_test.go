package admission

import (
	"testing"
	"time"
)

func TestReplicasChooseTheSameTick(t *testing.T) {
	for _, c := range []struct{ now, slack, want time.Duration }{
		{10 * ms, time.Hour, 240 * ms}, {200 * ms, 50 * ms, 240 * ms}, {10 * ms, 200 * ms, 120 * ms},
		{10 * ms, 25 * ms, 30 * ms}, {10 * ms, 14 * ms, 10 * ms}, {10 * ms, -time.Second, 10 * ms},
	} {
		if got := c.now + untilTick(time.Unix(0, int64(c.now)), c.slack); got != c.want {
			t.Errorf("at %v with a slack of %v, entries leave at %v, want %v", c.now, c.slack, got, c.want)
		}
	}
}

func TestEntriesWaitWhileTheApplicationIsBusy(t *testing.T) {
	withFullWindow(t, func(r *rig) {
		r.Finish(1, Cluster{})
		r.SetSlack(500 * ms)
		r.Push(r.entry(1, 1, 1))
		<-time.After(longestTick - ms)
		r.Push(r.entry(1, 2, 1))
		r.want()
		<-time.After(ms)
		r.want(1, 2)
		r.Expedite(r.entry(2, 3, 1), 100)
		r.want(3)
		r.Push(r.entry(1, 4, 1))
		r.want()
		r.SetSlack(0)
		r.want(4)
	})
}

func TestLongBacklogClosesTheWindow(t *testing.T) {
	withFullWindow(t, func(r *rig) {
		r.Finish(1, Cluster{})
		r.SetSlack(2 * time.Second)
		r.Push(r.entry(1, 1, 10<<10))
		r.Push(r.entry(1, 2, 10<<10))
		<-time.After(time.Second)
		r.want(1)
		r.SetSlack(0)
		r.want(2)
	})
}
