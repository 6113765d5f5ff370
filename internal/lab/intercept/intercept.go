// Package intercept lets tests and experiments wrap the protocol core of a replica.
package intercept

import (
	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/server/replica"
)

// Core returns an option that wraps the protocol core, for example to inject Byzantine behaviour.
func Core(wrap node.Wrap) prime.Option { return func(o *replica.Options) { o.Machine = wrap } }
