package sweep

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/apply/delivery"
)

// readTime limits a read that only looks for a false alarm.
const readTime = 500 * time.Millisecond

// Query implements app.Querier, so that a client's read waits for a barrier. All answers are equal, so none is ordered.
func (*Ledger) Query([]byte) ([]byte, bool) { return nil, true }

func (d *database) Query(payload []byte) ([]byte, bool) { return d.process.Ledger.Query(payload) }

// read has the client compare a barrier with its floor. The read may fail, but never with a rollback: the swarm
// discards updates only in a forced reconfiguration, which ends the floor.
func (s *swarm) read() {
	s.connect()
	ctx, cancel := context.WithTimeout(context.Background(), readTime)
	defer cancel()
	if _, err := s.client.Query(ctx, nil); errors.Is(err, client.ErrGivenUp) {
		s.fatalf("the client reports a rollback, but there was none: %v", err)
	}
}

// replayAlarm fails the scenario if a replica logs that its replay differs, because no scenario changes results.
type replayAlarm struct {
	slog.Handler
	machine *machine
}

func (h replayAlarm) Handle(ctx context.Context, r slog.Record) error {
	err := h.Handler.Handle(ctx, r)
	if r.Message == delivery.ChangedMessage {
		h.machine.cluster.fatalf("%s reports a changed application, but it is the same", h.machine.name)
	}
	return err
}

func (h replayAlarm) WithAttrs(attrs []slog.Attr) slog.Handler {
	return replayAlarm{h.Handler.WithAttrs(attrs), h.machine}
}
