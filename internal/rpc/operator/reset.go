package operator

import (
	"context"
	"errors"

	"github.com/primebft/prime/internal/conf/reconfig"
)

// askReset is what replicas, and operators, ask when an epoch may have been forgotten
// (docs/adr/0040-resets.md).
const askReset = "reset"

// Resetter is a Member whose cluster can begin anew.
type Resetter interface {
	Member
	// Reset adds what is true of a notice to what the replica knows of the end of an epoch, and returns all
	// of that. Strangers ask.
	Reset(epoch uint32, heard reconfig.Notice) (reconfig.Notice, error)
}

// notice is a reconfig.Notice in a question or an answer.
type notice struct {
	Epoch uint32 `json:"epoch"`
	reconfig.NoticeText
}

// reset answers what concerns resets; false if the question is another one.
func (c *conversation) reset(q *question, a *answer) (mine bool, err error) {
	m, ok := c.member.(Resetter)
	if !ok || q.Ask != askReset {
		return false, nil
	}
	if q.Reset == nil {
		return true, errors.New("the request lacks the epoch")
	}
	heard, err := q.Reset.Read()
	if err != nil {
		return true, err
	}
	known, err := m.Reset(q.Reset.Epoch, heard)
	if err == nil {
		a.Reset = &notice{q.Reset.Epoch, known.Text()}
	}
	return true, err
}

// Reset tells the replica what is known of the end of an epoch, and returns what it knows.
func (c *Conn) Reset(ctx context.Context, epoch uint32, known reconfig.Notice) (heard reconfig.Notice,
	err error) {
	a, err := c.ask(ctx, &question{Ask: askReset, Reset: &notice{epoch, known.Text()}}, smallFrame)
	if err != nil {
		return heard, err
	}
	if a.Reset == nil || a.Reset.Epoch != epoch {
		return heard, errNoAnswer
	}
	return a.Reset.ReadAnswer()
}
