package appsocket

import "testing"

// One process may be restarted during a batch. A second one that fails there shows a restart loop, which lasts until the
// batch is acknowledged.
func TestRestartLoopOfTheApplication(t *testing.T) {
	t.Parallel()
	s, dir := start(t)
	records := batch(1, 2)
	done := deliver(s, records)
	for failures := range 3 {
		p := connect(t, dir)
		p.attach(Attach{})
		got := p.records()
		if until, since := s.Unfinished(); since.IsZero() != (failures < 2) || failures > 0 && until.Ordinal != 2 {
			t.Errorf("after %d failures: up to %s, since %v", failures, until, since)
		}
		if failures < 2 {
			_ = p.sock.Close()
		} else {
			p.answer(got)
		}
	}
	wantEcho(t, done, records)
	if _, since := s.Unfinished(); !since.IsZero() {
		t.Error("the loop outlasts the batch")
	}
}
