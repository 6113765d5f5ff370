package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestNumbersWhereTheyAreTaken: a client whose clock is wrong, or was, has one update refused at most, whatever a
// liar says of numbers.
func TestNumbersWhereTheyAreTaken(t *testing.T) { vtime.Test(t, testNumbersWhereTheyAreTaken) }

func testNumbersWhereTheyAreTaken(t *testing.T) {
	now := uint64(time.Now().UnixMicro())
	const minute = uint64(time.Minute / time.Microsecond)
	for name, taken := range map[string]struct{ above, upTo uint64 }{
		"its clock was fast":  {now + 9*minute, now + 10*minute},
		"its clock is fast":   {now - 20*minute, now - 10*minute},
		"its clock is right":  {now - 20*minute, now + 10*minute},
		"its clock was right": {now + 30*minute, now + 40*minute}, // and has been set back
	} {
		for _, lie := range []uint64{0, 1, 1<<62 - 1} {
			cluster := gatewaytest.New(t, four(), nil)
			for i, r := range cluster.Replicas {
				r.OnSubmit = func(u wire.Update) error {
					if u.Seq <= taken.above || u.Seq > taken.upTo {
						return gatewaytest.ErrExpired
					}
					return nil
				}
				if r.Number.Store(taken.above); i == 1 {
					r.Number.Store(lie)
				}
			}
			c := dial(t, configOf(cluster, "alice"))
			all(t, c)
			_, err := c.Submit(context.Background(), nil)
			if errors.Is(err, client.ErrSessionExpired) {
				_, err = c.Submit(context.Background(), nil)
			}
			if err != nil {
				t.Errorf("%s, and a liar says %d: %v", name, lie, err)
			}
		}
	}
}

// TestResumeOfAnEarlierStart: updates whose numbers are ahead of the clock, because that was set back since, can be
// asked for again, as long as the client has submitted nothing new.
func TestResumeOfAnEarlierStart(t *testing.T) { vtime.Test(t, testResumeOfAnEarlierStart) }

func testResumeOfAnEarlierStart(t *testing.T) {
	cluster := gatewaytest.New(t, four(), nil)
	c := dial(t, configOf(cluster, "alice"))
	earlier := uint64(time.Now().Add(9 * time.Minute).UnixMicro())
	for number := earlier; number < earlier+3; number++ {
		p, err := c.Resume(context.Background(), number, []byte("x"))
		if err != nil {
			t.Fatal(err)
		}
		if r, err := p.Result(); err != nil || r.Seq != number {
			t.Errorf("update %d: %+v, %v", number, r, err)
		}
	}
	if r, err := c.Submit(context.Background(), nil); err != nil || r.Seq != earlier+3 {
		t.Errorf("the next update: %+v, %v, want number %d", r, err, earlier+3)
	}
}

// TestRenumber: while ordered time is ten years ahead, a client that asks first has no update refused, and resumes
// those of an earlier start, whatever a faulty replica answers.
func TestRenumber(t *testing.T) { vtime.Test(t, testRenumber) }

func testRenumber(t *testing.T) {
	ordered := uint64(time.Now().AddDate(10, 0, 0).UnixMicro())
	for _, lie := range []uint64{0, 1, 1<<62 - 1} {
		cluster := gatewaytest.New(t, four(), nil)
		for _, r := range cluster.Replicas {
			r.Number.Store(ordered)
		}
		cluster.Replicas[1].Number.Store(lie)
		c := dial(t, configOf(cluster, "alice"))
		if err := c.Renumber(t.Context()); err != nil {
			t.Fatal(err)
		}
		if r, err := c.Submit(t.Context(), nil); err != nil || r.Seq != ordered+1 {
			t.Errorf("a faulty replica answers %d: %+v, %v; want number %d", lie, r, err, ordered+1)
		}
		p, err := dial(t, configOf(cluster, "bob")).Resume(t.Context(), ordered-5000, nil)
		if err == nil {
			_, err = p.Result()
		}
		if err != nil {
			t.Errorf("a faulty replica answers %d: %v", lie, err)
		}
	}
}

// TestRenumberWithoutAnswers: Renumber ends although too few replicas answer.
func TestRenumberWithoutAnswers(t *testing.T) { vtime.Test(t, testRenumberWithoutAnswers) }

func testRenumberWithoutAnswers(t *testing.T) {
	cluster := gatewaytest.New(t, four(), nil)
	for _, r := range cluster.Replicas {
		r.OnNumbers = func(wire.ClientID, func(uint64)) {}
	}
	cfg := configOf(cluster, "alice")
	cfg.Retry = 10 * time.Millisecond
	if err := dial(t, cfg).Renumber(t.Context()); err != nil {
		t.Error(err)
	}
}
