package sweep

import (
	"context"
	"errors"
	"time"

	"github.com/primebft/prime/client"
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
