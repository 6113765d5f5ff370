package bridge

import (
	"io"
	"testing"
	"time"

	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
)

// The model assumes that a master has one output for each input. Spire's has none for an HMI command to a tripped
// switch. It labels each output with the oldest unused position, so all later labels are one input too old. Replies
// still leave. But a state then carries the wrong position, so its receiver never installs it. It also uses up the
// position of a reply, and replies leave in order, so its sender never answers again.
//
// shiftedLabels adds that rule to a master that has executed such a command.
type shiftedLabels struct {
	*pipe
	shifted *set // guarded by site.mu
}

func (s shiftedLabels) Write(b []byte) (int, error) {
	if d, err := ipc.V4.ParseDelivery(b); err == nil && d.Signal() == ipc.Transfer && int(d.Sender) != s.m.id {
		s.locked(func() {
			if *s.shifted&(1<<s.m.id) != 0 {
				s.m.mute = true
				s.offline.add(s.m.id) // its states are useless
			}
		})
	}
	return s.pipe.Write(b)
}

// No process and no network fails in this test.
//
//make:test-slow
func TestCommandWithoutAReplyDoesNotStopTheService(t *testing.T) {
	skipIfShort(t)
	simulateNoRefresh(t, 1, 1, func(w *world) {
		var shifted set
		for _, id := range w.all {
			w.restartDaemon(id, io.Discard)
			d := w.daemons[id]
			d.mu.Lock()
			dial := d.Dial
			d.Dial = func() (ipc.Sender, error) {
				conn, err := dial()
				if err != nil {
					return nil, err
				}
				return shiftedLabels{conn.(*pipe), &shifted}, nil
			}
			d.mu.Unlock()
			pass(10 * time.Second)
		}
		w.step(2, w.all...) // the command
		w.locked(func() { shifted = ^set(0) })
		for range 60 {
			w.submit(1, 2, 3)
			pass(5 * time.Second)
		}
		var answering, current, quiet []int
		for _, id := range w.all {
			m := w.master(id)
			if m.seq == w.seq {
				if current = append(current, id); !m.mute {
					answering = append(answering, id)
				}
			}
			if len(w.daemons[id].Troubles()) == 0 {
				quiet = append(quiet, id)
			}
		}
		if len(answering) != len(w.all) {
			w.t.Errorf("after 5 minutes, masters %v answer and %v have the state; daemons %v have no warning",
				answering, current, quiet)
		}
	})
}
