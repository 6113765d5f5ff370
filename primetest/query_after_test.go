package primetest_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// A waiting query outlasts a reconfiguration, delays no other query, and ends with the next ordinal, also while a
// replica is cut off.
func TestQueryAfter(t *testing.T) { vtime.TestOn(t, vtime.NewNetwork(), testQueryAfter) }

func testQueryAfter(t *testing.T) {
	c := primetest.New(t, newMirror)
	conn := c.Client()
	answers := make(chan client.Answer, 1)
	watch := func(after uint64) {
		a, err := conn.QueryAfter(t.Context(), after, nil)
		if err != nil {
			t.Error(err)
		}
		answers <- a
	}
	const distant = 12
	go watch(distant)
	c.Reconfigure(config.Edits{AddClients: [][32]byte{client.PublicKey(client.NewKey())}})
	c.Kill(4)
	for now := uint64(0); now <= distant; {
		vtime.Elapse(730 * time.Millisecond)
		began := time.Now()
		if _, err := conn.Query(t.Context(), nil); err != nil || time.Since(began) > 100*time.Millisecond {
			t.Errorf("another query took %s: %v", time.Since(began), err)
		}
		if len(answers) > 0 {
			t.Fatalf("got %+v at ordinal %d", <-answers, now)
		}
		result, err := conn.Submit(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		now = result.Ordinal
	}
	began := time.Now()
	if a := <-answers; a.Ordinal <= distant || a.Ordered || time.Since(began) > 100*time.Millisecond {
		t.Errorf("got %+v after %s", a, time.Since(began))
	}
}
