// Package widearea defines when settings are those of a cluster that spans sites. There is one definition for the
// limits that all replicas share, and one for a replica's own timers. The measured distance is choice.Distant.
//
// Each definition is a range that contains the presets' values with a margin, so that tuning a setting does not change
// the kind of cluster. Only pacing and advice may depend on them, never what a replica executes or accepts.
package widearea

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// FastUplinkBits is the slowest uplink, in bits per second, that carries the short timers of a preset.
const FastUplinkBits = 100_000_000

const (
	// mostProposals lies between the 50 per second of the preset geo and the 190 that the preset lan has at least.
	mostProposals = 100
	wanNamedBytes = 8 << 10
)

// Limits reports whether the limits of cluster.toml are for several sites. proposalRate is the effective rate. It is 0
// before protocol version 7, where limits.named_bytes is the only trace of the preset. That comparison is exact,
// because it selects the rates of an upgrade, and a cluster at one site may have a similar value.
func Limits(proposalRate, namedBytes int) bool {
	if proposalRate == 0 {
		return namedBytes == wanNamedBytes
	}
	return proposalRate <= mostProposals
}

// Timers reports whether a replica with this timing.propose has the timers for several sites.
func Timers(propose time.Duration) bool { return propose > clock.Patience }
