package sweep

import (
	"fmt"
	"time"
)

const (
	// backlogTime is how long a record may wait for the application of a ready replica: the manual's five seconds, and
	// one for the record to arrive.
	backlogTime = 6 * time.Second
	// readinessEvery is the interval at which watchReadiness compares a replica's application with the history.
	readinessEvery = 500 * time.Millisecond
	// readinessSamples is the number of samples in a row that fail a scenario. A replica that connects is ready until
	// its peers' messages show that it is behind.
	readinessSamples = 4
)

// watchReadiness fails the scenario if the replica reports ok while its application lacks an update that another
// application executed long ago. It returns when the process has ended.
func (s *service) watchReadiness() {
	history := &s.machine.cluster.history
	due, since, wrong := history.executed(), time.Now(), 0
	for {
		select {
		case <-s.killed:
			return
		case <-time.After(readinessEvery):
		}
		now := history.executed()
		if continues(s.state().get(), due) || !continues(now, due) { // a forced change can discard updates
			due, since, wrong = now, time.Now(), 0
			continue
		}
		if time.Since(since) < backlogTime {
			continue
		}
		status := s.replica.Status()
		if wrong++; notReady(&status) != "" {
			wrong = 0
		}
		if wrong == readinessSamples && !isClosed(s.killed) {
			s.Fatalf("the status is ok (%s), but the application has lacked update %d for %v; it has %d", status.State,
				len(due), time.Since(since), len(s.state().get()))
		}
	}
}

// continues reports whether a list of entries has the last one of another list, at the same place.
func continues(entries, start []entry) bool {
	n := len(start)
	return n == 0 || len(entries) >= n && entries[n-1] == start[n-1]
}

// whyNotReady returns nil if the replica is ready, and its application has the whole history.
func (m *machine) whyNotReady() error {
	s := m.up()
	if s == nil || s.applicationDown() {
		return m.whyDown()
	}
	status, has, want := s.replica.Status(), s.state().get(), m.cluster.history.executed()
	if why := notReady(&status); why != "" {
		return fmt.Errorf("%s is %s: %s", m.name, status.State, why)
	}
	if !continues(has, want) {
		return fmt.Errorf("the application of %s has %d of %d updates", m.name, len(has), len(want))
	}
	return nil
}

// expectRefusal announces that the machine's replica or application may end with an error, until the result is called.
func (m *machine) expectRefusal() (end func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refusable, m.refusal = true, nil
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.refusable = false
	}
}

// refused records the error with which a process has ended, and reports whether the scenario expects one.
func (m *machine) refused(err error) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.refusable {
		m.log.Info("SWEEP: refusal", "error", err)
		m.refusal = err
	}
	return m.refusable
}

func (m *machine) lastRefusal() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.refusal
}
