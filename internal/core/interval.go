package core

// filled reports whether enough ordinals or bytes for a checkpoint have been executed since the last one.
func (r *Replica) filled() bool {
	l := &r.cfg.Limits
	return l.CheckpointOrdinals > 0 && r.since.ordinals >= l.CheckpointOrdinals ||
		l.CheckpointBytes > 0 && r.since.bytes >= l.CheckpointBytes
}

// postponed reports whether such a checkpoint has to wait for Limits.CheckpointInterval after an ordinal. It waits
// only while the previous one stays well within the history that replicas and followers keep, so a leader that stops
// ordered time cannot prevent it. Beyond that, the rates of origins and proposals limit how often it is due.
func (r *Replica) postponed(ordinal uint64) bool {
	l := &r.cfg.Limits
	first := uint64(r.since.ordinals) == ordinal
	return !first && r.time-r.checkpointed < int64(l.CheckpointInterval) && r.since.ordinals < Kept(*l)/2 &&
		(l.CheckpointBytes == 0 || r.since.bytes/2 < l.CheckpointBytes)
}
