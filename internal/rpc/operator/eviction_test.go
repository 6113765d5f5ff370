package operator_test

import (
	"context"
	"testing"
	"time"

	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
)

// busyMember calls a function while it decides.
type busyMember struct {
	operator.Member
	meanwhile func()
}

func (m *busyMember) Decide(context.Context, []byte) (uint64, error) {
	m.meanwhile()
	return 7, nil
}

func TestActiveRequestIsNotEvicted(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const limit = 64 // of the gateway's operator connections
		m := new(busyMember)
		r := serve(t, m)
		m.meanwhile = func() {
			for range limit {
				if _, err := dial(t, r); err != nil {
					t.Error(err)
				}
			}
			<-time.After(time.Millisecond)
		}
		c, err := dial(t, r)
		if err != nil {
			t.Fatal(err)
		}
		if ordinal, err := c.Decide(t.Context(), []byte("x")); ordinal != 7 || err != nil {
			t.Errorf("ordinal %d, %v; want 7", ordinal, err)
		}
		<-time.After(time.Second)
		m.meanwhile()
		if _, err := c.Decide(t.Context(), []byte("x")); err == nil {
			t.Error("the idle connection was not evicted")
		}
	})
}
