package bridge

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/cmd/internal/classic"
	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
)

func command(seq uint32) []byte { return signed(ipc.Event{Sender: client, Incarnation: 1, Seq: seq}) }

// resetSystem restarts three of four masters.
func (w *world) resetSystem() {
	for id := 1; id <= 3; id++ {
		w.restartMaster(id)
	}
	pass(minRound)
}

// delivers checks how many updates reach master 1 because of an action.
func (w *world) delivers(want int, what string, action func()) {
	w.t.Helper()
	before := w.master(1).updates
	action()
	pass(20 * time.Second)
	if w.settle(); w.master(1).updates-before != want {
		w.t.Errorf("%s: %d updates were delivered, want %d", what, w.master(1).updates-before, want)
	}
}

func (w *world) installCheckpoint(to, from int) {
	if err := w.daemons[to].Restore(w.daemons[from].snapshot()); err != nil {
		w.t.Fatal(err)
	}
	w.daemons[to].next.Store(w.daemons[from].next.Load())
}

//make:test-slow
func TestWaitingUpdatesDoNotSurviveAReset(t *testing.T) {
	skipIfShort(t)
	for _, path := range []string{"catch-up", "checkpoint", "restart"} {
		t.Run(path, func(t *testing.T) {
			simulate(t, 1, 0, func(w *world) {
				if w.locked(func() { w.cut = 4 }); path == "restart" {
					w.restartDaemon(4, io.Discard)
				}
				for range 10 { // most of them wait in the socket
					w.submit(4)
				}
				pass(2 * startGrace)
				if w.resetSystem(); path == "checkpoint" {
					w.installCheckpoint(4, 1)
				}
				w.delivers(0, "old updates", func() { w.locked(func() { w.cut = 0 }) })
				w.delivers(1, "a new update", func() { w.submit(4) })
			})
		})
	}
}

//make:test-slow
func TestOrderedUpdatesDoNotSurviveAReset(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		w.step(2, 2)
		forged := command(1000)
		forged[0]++
		w.order(4, forged)
		for resets := range uint64(2) {
			w.resetSystem()
			w.installCheckpoint(1, 2)
			pass(minRound)
			w.delivers(0, "from a log", func() { w.orderExactly(4, stamp(resets+1, command(3)), command(3)) })
			w.delivers(0, "with a new stamp", func() { w.order(4, command(1), command(2)) })
		}
		w.step(1, w.all...)
	})
}

func TestFirstUpdateSurvivesTheResetThatItsApplicationCauses(t *testing.T) {
	simulate(t, 1, 0, func(w *world) {
		w.daemons[1].refusals.Store(200) // two seconds
		w.submit(1)                      // by the previous run
		pass(tick)
		for id := 1; id <= 3; id++ {
			w.restartMaster(id)
		}
		w.delivers(1, "updates of two runs", func() { w.submit(1) })
		w.step(2, w.all...)
	})
}

//make:test-slow
func TestFiltersBeginAtTheirVersion(t *testing.T) {
	skipIfShort(t)
	simulateVersion(t, 1, 0, 0, func(w *world) {
		w.resetSystem()
		w.delivers(1, "old update in version 0", func() { w.order(4, command(1), stamp(2, command(2))) })
		for i, version := range []int{0, classic.ResetFilter, classic.Secure, 0} {
			w.locked(func() { w.version = version })
			w.seq++
			w.delivers(1, "update in flight", func() { w.orderExactly(2, command(w.seq)) })
			want, own := 2, signed(ipc.Event{Sender: 4, Seq: uint32(i + 1)})
			if version == classic.Secure {
				want = 0
			}
			w.restartDaemon(3, io.Discard)
			w.delivers(want, fmt.Sprint("server key in version ", version), func() {
				w.order(4, own)
				w.inputs[4] <- own
			})
			got := w.daemons[3].snapshot().String()
			if got != w.daemons[1].snapshot().String() || (len(got) == binary.Size(state{})) != (version == 0) {
				w.t.Errorf("version %d: the checkpoint of %d bytes differs, or has the wrong format", version, len(got))
			}
		}
	})
}

//make:test-slow
func TestUpdatesOfVersion0AreNotReplayed(t *testing.T) {
	skipIfShort(t)
	for _, resetFirst := range []bool{false, true} {
		t.Run(fmt.Sprint("resetFirst=", resetFirst), func(t *testing.T) {
			simulateVersion(t, 1, 0, 0, func(w *world) {
				w.step(2, 1, 2)
				forged := command(1000)
				forged[0]++
				if w.order(4, forged); resetFirst {
					w.resetSystem()
				}
				w.locked(func() { w.version = classic.Secure })
				if pass(minRound); !resetFirst {
					w.resetSystem()
				}
				w.installCheckpoint(1, 2)
				pass(minRound)
				w.delivers(0, "old commands", func() { w.order(4, command(1), command(2)) })
				w.step(1, w.all...)
			})
		})
	}
}

// The virtual clock is the agreed timestamp, which stays a year ahead of the corrected clocks.
//
//make:test-slow
func TestSwitchAdmitsAClientWhoseClockWasSetBack(t *testing.T) {
	skipIfShort(t)
	simulateVersion(t, 1, 0, 0, func(w *world) {
		ahead := uint32(time.Now().Unix())
		for _, id := range w.all {
			w.order(id, signed(ipc.Event{Sender: client, Incarnation: ahead, Seq: 1}))
		}
		w.resetSystem()
		send := func() {
			w.seq++
			w.inputs[1] <- signed(ipc.Event{Sender: client, Incarnation: ahead - 365*86400, Seq: w.seq})
		}
		w.delivers(1, "version 0", send)
		w.locked(func() { w.version = classic.Secure })
		pass(minRound)
		w.delivers(1, "after the switch", send)
		w.resetSystem()
		w.delivers(1, "after a reset", send)
	})
}

//make:test-slow
func TestRefusedClientIsReported(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		w.order(2, command(3))
		w.resetSystem()
		w.delivers(0, "a faulty origin's replay", func() { w.order(4, command(2)) })
		for _, want := range []int{0, 1, 0, 0} { // at first, and after updates 2 (old), 3 (a duplicate) and 4 (new)
			if all := w.daemons[1].Troubles(); len(all) != want || want == 1 && all[0].Name != troubleClient {
				w.t.Errorf("after update %d: %v; want %d warnings", w.seq, all, want)
			}
			w.submit(1)
			pass(time.Second)
		}
	})
}

//make:test-slow
func TestLowerIncarnationIsReported(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		send := func(incarnation, seq uint32, delivered int, warns bool) {
			w.t.Helper()
			w.delivers(delivered, "update", func() {
				w.inputs[1] <- signed(ipc.Event{Sender: client, Incarnation: incarnation, Seq: seq})
			})
			if text := w.warning(1, troubleClient); (text != "") != warns {
				w.t.Errorf("warning: %q; want one: %v", text, warns)
			}
		}
		send(2000, 9, 1, false)
		w.resetSystem()
		send(2000, 9, 0, false)
		send(2000, 8, 0, false)
		send(1000, 9, 0, true)
		send(2001, 1, 1, false)
	})
}

//make:test-slow
func TestDuplicateAfterTheSwitchIsNotReported(t *testing.T) {
	skipIfShort(t)
	simulateVersion(t, 1, 0, 0, func(w *world) {
		w.submit(1, 2, 3)
		pass(time.Second)
		w.locked(func() { w.version = classic.Secure })
		w.order(1, nil)
		pass(time.Second)
		w.delivers(0, "a duplicate", func() { w.inputs[4] <- command(w.seq) })
		if text := w.warning(4, troubleClient); text != "" {
			w.t.Error(text)
		}
	})
}

// orderWithOldKey orders an update of a client whose clock was far ahead, and whose key has since been replaced.
func (w *world) orderWithOldKey() {
	old := signed(ipc.Event{Sender: client, Incarnation: 1 << 31, Seq: 1})
	old[0]++
	for _, id := range w.all {
		w.order(id, old)
	}
}

//make:test-slow
func TestUpdatesOfANewKeyAreNotReplayed(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		w.orderWithOldKey()
		w.step(2, w.all...)
		w.resetSystem()
		w.installCheckpoint(1, 2)
		pass(minRound)
		w.delivers(0, "replay", func() { w.order(4, command(2)) })
		w.step(1, w.all...)
	})
}

//make:test-slow
func TestNewKeyIsNotRateLimited(t *testing.T) {
	skipIfShort(t)
	announce := func(w *world, fingerprint uint64, ids ...int) {
		for _, id := range ids {
			w.order(id, note{hello, nonce(), fingerprint}.encode())
		}
	}
	for name, c := range map[string]struct {
		version, want int
		event         func(*world)
	}{
		"reset":     {classic.Secure, 2, (*world).resetSystem},
		"keys":      {classic.Secure, 2, func(w *world) { announce(w, 7, 4, 3, 2) }},
		"keys last": {classic.Secure, 2, func(w *world) { announce(w, 7, w.all...) }},
		"switch":    {0, 2, func(w *world) { w.locked(func() { w.version = classic.Secure }) }},
		"version 0": {0, 0, func(w *world) {
			announce(w, 7, w.all...)
			w.resetSystem()
		}},
		"faulty origin": {classic.Secure, 0, func(w *world) {
			for _, fingerprint := range []uint64{7, 0, w.daemons[1].fingerprint} {
				announce(w, fingerprint, 4)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			simulateVersion(t, 1, 0, c.version, func(w *world) {
				w.orderWithOldKey()
				c.event(w)
				exhaust := slices.Repeat([][]byte{make([]byte, len(command(1)))}, ownBurst)
				w.delivers(c.want, "beyond the budget", func() { w.order(4, append(exhaust, command(2), command(3))...) })
			})
		})
	}
}

func FuzzHistory(f *testing.F) {
	h := &history{header: header{Began: 1}}
	h.add(1, command(1))
	h.reset(2)
	h.add(ipc.MaxServers, command(2))
	h.add(ipc.MaxServers, command(1))
	f.Add(h.appendTo(nil))
	f.Add(stamp(1, command(3)))
	f.Fuzz(func(t *testing.T, data []byte) {
		h, ok := parseHistory(data)
		if !ok || h == nil {
			h = new(history)
		}
		_, datagram := h.unstamp(data)
		h.add(1, datagram)
		if again, ok := parseHistory(h.appendTo(nil)); !ok || !bytes.Equal(again.appendTo(nil), h.appendTo(nil)) {
			t.Error("a history does not survive a checkpoint")
		}
	})
}
