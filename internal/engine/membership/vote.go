package membership

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/clock"
)

// What a replica demands before it votes for a change of its cluster.

// RenewalPause is how long a replica has to wait before it can be renewed once more: each time costs everybody
// a change of epochs, and a faulty one could ask for that without end.
const RenewalPause = 10 * time.Minute

// CheckChange says why the replica does not vote for a change, or begin an epoch by the operators' word.
func (c *Config) CheckChange(d *reconfig.Document) error {
	operators, err := c.Operators()
	if errors.Is(err, fs.ErrNotExist) && d.Change.Renewal != nil {
		err = nil // nobody has to sign it
	}
	if err != nil {
		return err
	}
	return d.CheckVote(c.Cluster, operators)
}

// CheckReady says what keeps the replica from going on in another epoch: it is connected to too few, itself included,
// or does something else than to take part.
func (c *Config) CheckReady(connected int, doing string) error {
	g, err := c.Cluster.Group()
	switch {
	case err != nil:
		return err
	case connected < g.Quorum():
		return fmt.Errorf("r%d is connected to %d replicas, itself included, and a quorum is %d", c.Self, connected,
			g.Quorum())
	case doing != string(Running):
		return fmt.Errorf("r%d is not ready: %s", c.Self, doing)
	}
	return nil
}

// Renewals is when replicas were renewed last, by their permanent keys. It outlives epochs.
type Renewals struct {
	Pause time.Duration // between two of one replica; 0 is RenewalPause
	at    map[string]clock.Instant
}

// Note notes a change that has begun an epoch. An operators' change ends all pauses, so that operators can readmit a
// replica that has lost its state twice. A reset does not, because it may need no operator.
func (r *Renewals) Note(now clock.Instant, d *reconfig.Document) {
	if d.Change.Renewal == nil {
		if d.Change.Reset == nil {
			clear(r.at)
		}
		return
	}
	if r.at == nil {
		r.at = map[string]clock.Instant{}
	}
	if m, ok := d.Change.Next.Replica(d.Change.Renewal.Replica); ok {
		r.at[string(m.Permanent())] = now
	}
}

// Check says why a replica cannot be renewed yet.
func (r *Renewals) Check(now clock.Instant, c *Config, d *reconfig.Document) error {
	m, _ := c.Cluster.Replica(d.Change.Renewal.Replica)
	at, ok := r.at[string(m.Permanent())]
	pause := r.Pause
	if pause == 0 {
		pause = RenewalPause
	}
	if left := pause - now.Sub(at); ok && left > 0 {
		return fmt.Errorf("r%d rotated its session key recently, and can do so again in %s, or after any prime change",
			m.ID, left.Round(time.Second))
	}
	return nil
}
