// Package intercept lets tests and experiments set the options of a replica that package prime does not offer.
package intercept

import (
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/server/replica"
	"github.com/primebft/prime/storage/file"
)

// Core returns an option that wraps the protocol core, for example to inject Byzantine behaviour.
func Core(wrap node.Wrap) prime.Option { return func(o *replica.Options) { o.Machine = wrap } }

// Disk returns an option that stores the write-ahead log on d.
func Disk(d file.Disk) prime.Option { return func(o *replica.Options) { o.Disk = d } }

// RotationPause returns an option that shortens the ten minutes that a replica enforces between two key rotations of a
// peer.
func RotationPause(d time.Duration) prime.Option { return func(o *replica.Options) { o.Renewals = d } }
