package membership

import (
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
)

// ErrReplaying means that a survivor does not know yet which ordinals it has executed.
const ErrReplaying = constantError("it is still replaying its write-ahead log")

type constantError string

// Error implements error.
func (e constantError) Error() string { return string(e) }

// Progress is how far a replica has executed.
type Progress struct {
	Executed  uint64
	Replaying bool // Executed may be lower than before the restart
}

// CheckOffer returns why the replica would refuse a forced reconfiguration from an operator. now is the calendar time.
func (c *Config) CheckOffer(d *reconfig.Document, at Progress, now time.Time) error {
	if err := c.CheckChange(d); err != nil {
		return err
	}
	if err := c.checkForm(d.Change.Survivors); err != nil {
		return err
	}
	if at.Replaying {
		return ErrReplaying
	}
	return d.CheckBegins(at.Executed, now)
}

// CheckAcceptance returns why the replica refuses a forced reconfiguration that comes with a response to its challenge.
func (c *Config) CheckAcceptance(d *reconfig.Document, r reconfig.Response, at Progress, now time.Time) error {
	if err := d.CheckResponse(r, c.Key); err != nil {
		return err
	}
	return c.CheckOffer(d, at, now)
}

// checkForm refuses a change that names the checkpoint with which this epoch began, but with another form. No replica
// could load it.
func (c *Config) checkForm(s *reconfig.Survivors) error {
	d := c.storedOrigin()
	if d != nil && s != nil && s.Digest == c.Cluster.Survivors && s.Form != d.Change.Survivors.Form {
		return constantError("the change gives its checkpoint the wrong form; create it again with Prime 1.6.0 or later")
	}
	return nil
}
