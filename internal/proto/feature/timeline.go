package feature

// Unrecorded is the protocol version that stands for versions 1 to 8 in app.Record.Rules. No file or message says which
// of these an earlier epoch had, so a replica that replays its records could not report the same value as its peers.
const Unrecorded = 8

// Timeline gives the protocol version of an epoch and of all its predecessors. Versions never decrease, and only one is
// above Unrecorded, so one epoch number suffices. Version 10 must also keep the epoch in which version 9 began.
type Timeline struct {
	Rules int    // config.Cluster.Rules
	Since uint32 // config.Cluster.RulesSince
}

// At returns app.Record.Rules for the records of an epoch, which must not be later than the timeline's own.
func (t Timeline) At(epoch uint32) int {
	if epoch < t.Since {
		return Unrecorded
	}
	return max(t.Rules, Unrecorded)
}
