package replica

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/internal/rpc/reader"
)

// ErrNoBarrier is prime.ErrNoBarrier.
var ErrNoBarrier = errors.New("barrier cannot reach a quorum")

const (
	// portPoll is how often the connections for barriers are compared with the transport's links.
	portPoll = 250 * time.Millisecond
	// portPolls is at how many polls in a row they must have failed. That is longer than the pause between two dials, so
	// a peer that has just restarted does not count as unreachable.
	portPolls = 8
)

// portCheck fails barriers that cannot pass. A replica without direct links takes them at its peers' client ports,
// which may be closed or unreachable while the cluster is healthy. While the transport has no quorum either, barriers
// wait as they do at any replica.
type portCheck struct {
	mu     sync.Mutex
	usable context.Context // ends, with the cause, when the ports are found unreachable
	fail   context.CancelCauseFunc
}

func newPortCheck() *portCheck {
	p := &portCheck{}
	p.usable, p.fail = context.WithCancelCause(context.Background())
	return p
}

// run watches the connections of a session until it ends.
func (p *portCheck) run(t *epochRuntime, s *reader.Session) {
	tick := time.Tick(portPoll)
	for missing := 0; ; {
		select {
		case <-tick:
		case <-s.Done():
			return
		}
		failed, quorum := failedLinks(s.Status().Why), t.group.Quorum()
		if missing++; t.group.N()-len(failed) >= quorum || t.node.Connected() < quorum {
			missing = 0
		}
		p.mu.Lock()
		if missing >= portPolls {
			p.fail(errPorts(failed))
		} else if p.usable.Err() != nil {
			p.usable, p.fail = context.WithCancelCause(context.Background())
		}
		p.mu.Unlock()
	}
}

// barrier is s.Barrier, and fails as soon as the ports are found unreachable.
func (p *portCheck) barrier(ctx context.Context, s *reader.Session) error {
	p.mu.Lock()
	usable := p.usable
	p.mu.Unlock()
	wait, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(usable, cancel)()
	err := s.Barrier(wait)
	if errors.Is(err, context.Canceled) && ctx.Err() == nil {
		return context.Cause(usable)
	}
	return err
}

// failedLinks describes the connections that have failed. A first dial that is still pending has not.
func failedLinks(causes []string) (failed []string) {
	for i, why := range causes {
		if why != "" && why != reader.Dialing {
			failed = append(failed, fmt.Sprintf("r%d: %s", i+1, why))
		}
	}
	return failed
}

func errPorts(failed []string) error {
	return fmt.Errorf("%w: with WithTransport, or without direct links, it uses the peers' client ports (%s); open the "+
		"replicas without WithoutClients, at the client addresses of the cluster's configuration", ErrNoBarrier,
		strings.Join(failed, "; "))
}
