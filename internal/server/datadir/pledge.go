package datadir

import (
	"errors"
	"fmt"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
)

// pledge is the content of PledgeFile.
type pledge struct {
	Epoch  uint32               `json:"epoch"` // that the key rotation ends
	Change membership.Digest    `json:"change"`
	State  reconfig.PledgeState `json:"state"`
}

func (d *Dir) pledge() (p pledge, err error) {
	exists, err := d.decode(PledgeFile, &p)
	known := p.State == reconfig.PledgeHeld || p.State == reconfig.PledgeWithdrawn
	if exists && err == nil && (!known || p.Epoch == 0 || p.Change == membership.Digest{}) {
		err = errors.New("its state, epoch or change is missing")
	}
	if err != nil {
		return pledge{}, fmt.Errorf("%w: %w", ErrStorage, d.damaged(PledgeFile, err))
	}
	return p, nil
}

// Pledge returns the replica's pledge in an epoch; zero if there is none.
func (d *Dir) Pledge(epoch uint32) (reconfig.Pledge, error) {
	p, err := d.pledge()
	if p.Epoch != epoch {
		return reconfig.Pledge{}, err
	}
	return reconfig.Pledge{State: p.State, Change: p.Change}, nil
}

// SetPledge stores the replica's pledge in an epoch.
func (d *Dir) SetPledge(epoch uint32, p reconfig.Pledge) error {
	return d.encode(PledgeFile, pledge{epoch, p.Change, p.State})
}
