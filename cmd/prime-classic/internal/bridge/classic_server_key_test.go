package bridge

import (
	"testing"
	"time"

	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
)

// Spire's master executes an update's content without looking at its sender, and signs nothing but transfer requests
// with its server key. By default, one replica must therefore not be able to author an update.
func TestOneServerKeyCannotAuthorACommand(t *testing.T) {
	simulate(t, 1, 1, func(w *world) {
		before := w.master(1).updates
		command := ipc.Event{Sender: 6, Incarnation: 1, Seq: 1}
		copy(command.Content[160:], "a command that no client gave")
		w.order(6, signed(command))
		if pass(time.Second); w.master(1).updates != before {
			w.t.Error("a correct master received content that only r6's server key had signed")
		}
	})
}
