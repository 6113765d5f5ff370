package operator

import (
	"context"
	"errors"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// askMigration starts or awaits the trial of a change's migration. Release 9 does not know it.
const askMigration = "migration"

// Migration is what a trial is requested for. It needs one of its two fields.
type Migration struct {
	Request *reconfig.TrialRequest
	Change  *reconfig.Document // signed by enough operators
}

// MigrationTrier is a Member that can try a migration on its application's data.
type MigrationTrier interface {
	// TryMigration returns the result of the trial, or ErrLater. The signatures have been verified.
	TryMigration(Migration) (app.TrialResult, error)
}

func (c *conversation) tryMigration(q *question, a *answer) (err error) {
	m, ok := c.member.(MigrationTrier)
	if a.Unknown = !ok; !ok {
		return errors.New("this replica cannot try a migration")
	}
	c.server.work.Charge(c.party, c.server.configCost)
	migration := Migration{Request: q.Trial}
	if q.Trial == nil {
		migration.Change, err = signed(q.Change, c.member)
	} else if operators := c.member.State().Operators; operators != nil {
		err = q.Trial.Check(c.server.cluster.ID, *operators)
	} else {
		err = errors.New("this replica has no operators")
	}
	if err != nil {
		return err
	}
	r, err := m.TryMigration(migration)
	a.Pause, a.Stops, a.Program = r.Pause, r.Stops, r.Digest
	return err
}

// TryMigration returns the result of the replica's trial. While the trial runs, it returns
// ErrLater with the progress. The replica abandons a trial about which it is no longer asked.
func (c *Conn) TryMigration(ctx context.Context, m Migration) (app.TrialResult, error) {
	q := &question{Ask: askMigration, Trial: m.Request}
	if m.Request == nil {
		q.Change = m.Change.Encode()
	}
	a, err := c.ask(ctx, q, smallFrame)
	if err != nil {
		return app.TrialResult{}, err
	}
	return app.TrialResult{Pause: a.Pause, Stops: a.Stops, Digest: a.Program}, nil
}

// Later returns an error that matches ErrLater, and has only this text.
func Later(text string) error { return later(text) }
