package cpu

import (
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// OfFrame is the CPU time for receiving a frame, or for sending it to its first recipient. Each further one costs
// c.Frame.
func (c *Costs) OfFrame(bytes int) time.Duration { return c.Frame + c.Hash*time.Duration(bytes)/1024 }

// OfJob is the CPU time for erasure-coding a request, or for decoding it.
func (c *Costs) OfJob(j *effect.Job) time.Duration {
	if j.Request != nil {
		return c.Code * time.Duration(len(j.Request.Raw)) / 1024
	}
	return c.Code * time.Duration(j.Parts[0].Msg.(*wire.Parts).Find(j.ID).Length) / 1024
}
