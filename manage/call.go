package manage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sys/choice"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/secret"
)

// call is one call of a method of Cluster.
type call struct {
	ctx       context.Context
	options   Cluster
	now       func() clock.Instant
	reporting sync.Mutex // held while Progress runs
}

// run makes a call, and classifies its error.
func run[T any](ctx context.Context, c Cluster, do func(*call) (T, error)) (none T, err error) {
	if c.Timeout < 0 {
		return none, errkind.Invalid(errors.New("--timeout: must be a positive duration, such as 30m"))
	}
	result, err := do(&call{ctx: choice.Remember(ctx), options: c, now: clock.NewReal().Now})
	return result, secret.Error(classify(err))
}

// classify makes the faults of a configuration match ErrInvalid.
func classify(err error) error {
	if len(config.Problems(err)) > 0 {
		return errkind.Invalid(err)
	}
	return err
}

// timeout returns the caller's time limit, or the default.
func (c *call) timeout(standard time.Duration) time.Duration {
	return cmp.Or(c.options.Timeout, standard)
}

// ask has the caller confirm a plan. It fails if the context has ended, so that nothing is signed after that.
func (c *call) ask(question string, p Plan) error {
	if c.options.Confirm != nil {
		if err := c.options.Confirm(question, p); err != nil {
			return err
		}
	}
	return c.ctx.Err()
}

func (c *call) report(p Progress) {
	if c.options.Progress == nil {
		return
	}
	c.reporting.Lock()
	defer c.reporting.Unlock()
	c.options.Progress(p)
}

func (c *call) step(step Step, format string, args ...any) {
	c.report(Progress{Step: step, Text: fmt.Sprintf(format, args...)})
}

func (c *call) say(format string, args ...any) { c.step(StepInfo, format, args...) }

func (c *call) warn(format string, args ...any) { c.step(StepWarning, format, args...) }

// sayMembers reports the state of each replica.
func (c *call) sayMembers(running *survey.Running) {
	var table strings.Builder
	running.Print(&table)
	c.say("%s", strings.TrimSuffix(table.String(), "\n"))
}

// cloneCluster returns a deep copy.
func cloneCluster(c config.Cluster) config.Cluster {
	c.Clients, c.Readers, c.Replicas = slices.Clone(c.Clients), slices.Clone(c.Readers), slices.Clone(c.Replicas)
	for i := range c.Replicas {
		r := &c.Replicas[i]
		r.PublicKey, r.ShareKey, r.Identity = slices.Clone(r.PublicKey), slices.Clone(r.ShareKey), slices.Clone(r.Identity)
		r.DeviceKey, r.DealingKey = slices.Clone(r.DeviceKey), slices.Clone(r.DealingKey)
	}
	return c
}

// cloneOperators returns a deep copy, which is zero for nil.
func cloneOperators(o *reconfig.Operators) (c Operators) {
	if o == nil {
		return c
	}
	c.Quorum = o.Quorum
	for _, key := range o.Keys {
		c.Keys = append(c.Keys, slices.Clone(key))
	}
	return c
}
