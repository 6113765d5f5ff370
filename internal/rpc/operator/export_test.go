package operator

import (
	"context"

	"github.com/primebft/prime/internal/conf/reconfig"
)

// Limits that tests reach.
const (
	IdleTime     = idleTime
	FrameTime    = frameTime
	DecideTime   = decideTime
	QuestionRate = questionRate
	SmallFrame   = smallFrame
	MaxFrame     = maxFrame
	MostLarge    = mostLarge
	HoldTime     = holdTime
	WorkRate     = workRate
	WorkBurst    = workBurst
)

// ChainOf is Chain that ends after so many bytes.
func (c *Conn) ChainOf(ctx context.Context, most int) ([]*reconfig.Document, error) {
	return c.chain(ctx, 0, most)
}
