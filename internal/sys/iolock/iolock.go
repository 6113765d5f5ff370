// Package iolock has a lock that may be held across I/O.
//
// Under testing/synctest, virtual time stops while a goroutine waits for a sync.Mutex, so a test could never end the
// hung call that holds it. Waiting for a sync.Cond does not stop time.
package iolock

import "sync"

// Mutex is a reader/writer lock. The zero value is unlocked.
type Mutex struct {
	mu      sync.Mutex
	changed sync.Cond
	readers int
	// Writers are served in order. They have tickets from served up to, but not including, issued.
	issued, served uint64
}

// Lock takes the lock exclusively.
func (m *Mutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	ticket := m.issued
	for m.issued++; m.served != ticket || m.readers > 0; {
		m.wait()
	}
}

// Unlock undoes Lock.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.served++
	m.changed.Broadcast()
}

// RLock takes the lock for reading. It yields to waiting writers.
func (m *Mutex) RLock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.served != m.issued {
		m.wait()
	}
	m.readers++
}

// RUnlock undoes RLock.
func (m *Mutex) RUnlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.readers--
	m.changed.Broadcast()
}

func (m *Mutex) wait() {
	if m.changed.L == nil {
		m.changed.L = &m.mu
	}
	m.changed.Wait()
}
