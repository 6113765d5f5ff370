package admission

// load is an amount of work. Updates or bytes of payload can be the bottleneck, so each has a limit.
type load struct{ updates, bytes int }

func (a load) plus(b load) load   { return load{a.updates + b.updates, a.bytes + b.bytes} }
func (a load) minus(b load) load  { return load{a.updates - b.updates, a.bytes - b.bytes} }
func (a load) max(b load) load    { return load{max(a.updates, b.updates), max(a.bytes, b.bytes)} }
func (a load) min(b load) load    { return load{min(a.updates, b.updates), min(a.bytes, b.bytes)} }
func (a load) below(b load) bool  { return a.updates < b.updates && a.bytes < b.bytes }
func (a load) within(b load) bool { return a.updates <= b.updates && a.bytes <= b.bytes }

func (a load) times(factor float64) load {
	const most = 1 << 29 // sums fit 32 bits
	return load{int(min(float64(a.updates)*factor+0.5, most)), int(min(float64(a.bytes)*factor, most))}
}
