package epochs

// needsOperator reports whether a member of the newest epoch cannot learn of that epoch by itself, because at most f
// correct members of its own epoch are there. It deliberately does not use succession.Witnesses, which it checks.
func (t *term) needsOperator() bool {
	y := t.world
	if y.storm() || t.reign.next == nil || y.newest.id(t.site) == 0 {
		return false
	}
	witnesses, forced := 0, false
	for r := t.reign.next; r != nil; r = r.next {
		forced = forced || r.Forced != nil
	}
	for _, s := range t.reign.sites {
		arrives := s.running == y.newest || !forced && y.newest.id(s) != 0 // a survivor may have refused a forced change
		if s != t.site && !s.liar() && !s.gone && arrives {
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
