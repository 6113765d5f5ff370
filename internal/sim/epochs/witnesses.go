package epochs

// needsOperator reports whether a member of the newest epoch cannot learn of that epoch by itself, because at most f
// correct members of its own epoch are there. It deliberately does not use reconfig.Witnesses, which it checks.
func (t *term) needsOperator() bool {
	y := t.world
	if y.storm() || t.reign.next == nil || y.newest.id(t.site) == 0 {
		return false
	}
	witnesses := 0
	for _, s := range t.reign.sites {
		if !s.liar() && !s.gone && s.running == y.newest {
			witnesses++
		}
	}
	return witnesses <= t.reign.Group.F()
}

// copyChanges is the remedy in the replica's log: the operator stops it, copies the missed changes, and starts it.
func (t *term) copyChanges() {
	y, s := t.world, t.site
	y.note("%s: too few witnesses are left for %s, so operators copy the missed reconfigurations", s, t)
	y.end(s)
	s.bridge = nil
	for r := t.reign; r.next != nil; r = r.next {
		if s.after(r.Cluster.Epoch) == nil {
			s.extend(r.next)
		}
	}
	y.after(0, func() { y.start(s) })
}
