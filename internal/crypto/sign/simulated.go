package sign

// Simulated is a Scheme whose work takes virtual time. Verify cannot wait for that time, because its callers hold
// locks. The workers of a Pool wait instead, wherever they would wait for Go's scheduler.
type Simulated interface {
	Scheme
	// AwaitCPU returns when the work that was charged before the call is done.
	AwaitCPU()
}

// awaitCPU does nothing unless the scheme is Simulated. The caller holds the lock.
func (p *Pool) awaitCPU() {
	if s, ok := p.verifier.scheme.(Simulated); ok {
		p.mu.Unlock()
		s.AwaitCPU()
		p.mu.Lock()
	}
}
