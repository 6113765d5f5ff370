package cluster

import (
	"context"
	"errors"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestResume: an update is executed once, however often it is submitted under its number, and gives the result of the
// first time.
//
//make:test-race
func TestResume(t *testing.T) { vtime.Test(t, testResume) }

func testResume(t *testing.T) {
	p := newPlan(t, 0, 0, testcluster.ReplicasSubmit)
	r := p.open(t, 1, echo)
	type outcome struct {
		result prime.Result
		err    error
	}
	outcomes := make(chan outcome, 1)
	var number uint64
	r.SubmitNoted(within(t), []byte("open"), func(n uint64) error {
		if executed := r.Status().Delivered; executed > 0 {
			t.Errorf("%d records before the number is noted", executed)
		}
		number = n
		return nil
	}, func(result prime.Result, err error) { outcomes <- outcome{result, err} })
	first := <-outcomes
	if first.err != nil || first.result.Seq != number {
		t.Fatalf("%+v, noted %d", first, number)
	}
	same := func(r *prime.Replica, when string) {
		t.Helper()
		again, err := r.Resume(within(t), number, []byte("open"))
		if err != nil || again.Ordinal != first.result.Ordinal || string(again.Result) != "open" {
			t.Errorf("%s: %+v, %v; want that of the first time, %+v", when, again, err, first.result)
		}
	}
	same(r, "at once")
	if err := r.CloseNow(); err != nil {
		t.Fatal(err)
	}
	r = p.open(t, 1, echo)
	if err := r.Ready(within(t)); err != nil {
		t.Fatal(err)
	}
	same(r, "after a start")
	if _, err := r.Submit(within(t), []byte("next")); err != nil {
		t.Errorf("an update after that: %v", err)
	}
	if _, err := r.Resume(within(t), number+1<<40, nil); err == nil {
		t.Error("an update that was never submitted is resumed")
	}
}

// TestNumberNotNoted: an update whose number cannot be written down is not submitted.
func TestNumberNotNoted(t *testing.T) { vtime.Test(t, testNumberNotNoted) }

func testNumberNotNoted(t *testing.T) {
	r := newPlan(t, 0, 0, testcluster.ReplicasSubmit).open(t, 1, echo)
	reason, ended := errors.New("disk is full"), make(chan error, 1)
	r.SubmitNoted(within(t), nil, func(uint64) error { return reason }, func(_ prime.Result, err error) { ended <- err })
	if err := <-ended; !errors.Is(err, reason) || errors.Is(err, prime.ErrOutcomeUnknown) {
		t.Errorf("%v, want that it was not submitted", err)
	}
	if n := r.Status().Counters.Submitted; n != 0 {
		t.Errorf("%d updates were accepted", n)
	}
}

// TestResumeAfterKill: what was under way when a replica ended is executed once, although it is also submitted again.
func TestResumeAfterKill(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, testResumeAfterKill)
}

func testResumeAfterKill(t *testing.T) {
	p := newPlan(t, 1, 0, testcluster.ReplicasSubmit)
	r := p.open(t, 1, echo) // alone, it can accept, and not order
	ctx, cancel := context.WithCancel(within(t))
	ended := make(chan error, 1)
	r.SubmitAsync(ctx, []byte("close"), func(_ prime.Result, err error) { ended <- err })
	cancel()
	var unknown *prime.OutcomeUnknownError
	if err := <-ended; !errors.As(err, &unknown) || !errors.Is(err, prime.ErrOutcomeUnknown) {
		t.Fatalf("%v, want the update's number", err)
	}
	if err := r.CloseNow(); err != nil {
		t.Fatal(err)
	}
	all := p.openAll(t)
	result, err := all[0].Resume(within(t), unknown.Seq, []byte("close"))
	if err != nil || string(result.Result) != "close" {
		t.Fatalf("%+v, %v", result, err)
	}
	if _, err := all[0].Submit(within(t), []byte("last")); err != nil {
		t.Fatal(err)
	}
	count := 0
	for rec, err := range all[1].Watch(within(t), 1) {
		if err != nil {
			t.Fatal(err)
		}
		if string(rec.Payload) == "close" {
			count++
		}
		if string(rec.Payload) == "last" {
			break
		}
	}
	if count != 1 {
		t.Errorf("executed %d times", count)
	}
}
