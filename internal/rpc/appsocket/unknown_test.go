package appsocket

import (
	"testing"

	"github.com/primebft/prime/app"
)

// TestAgainAfterRestart: a process that asks for unacknowledged records again gets none that this server has not sent.
// It had those before its replica restarted, and app/remote of releases 1 to 3 would answer them with empty results.
func TestAgainAfterRestart(t *testing.T) {
	t.Parallel()
	s, dir := start(t)
	done := deliver(s, batch(1, 3))
	s.mu.Lock()
	for s.batch == nil && s.wait(t.Context().Done()) {
	}
	s.mu.Unlock()
	p := connect(t, dir)
	p.attach(Attach{Resume: true, Again: true, After: Position{Ordinal: 2, Index: 2}})
	p.answer(p.records())
	if results := <-done; !s.Unknown(results[0]) || !s.Unknown(results[3]) || string(results[4]) != "3.1" {
		t.Errorf("%q", results)
	}
}

// TestAttachWithFirstSnapshotVersion: the field is parsed with and without queries, and only if it makes sense.
func TestAttachWithFirstSnapshotVersion(t *testing.T) {
	t.Parallel()
	for a, valid := range map[Attach]bool{
		{Way: app.EnginesWay, Newest: 3, Since: 2}:                true,
		{Way: app.EnginesWay, Newest: 3, Since: 3, Queries: true}: true,
		{Way: app.EnginesWay, Newest: 1, Since: 2}:                false,
		{Way: app.OwnWay, Newest: 3, Since: 2}:                    false,
	} {
		a.Version = Version
		if got, err := ParseAttach(a.Append(nil)[5:]); (err == nil) != valid || valid && got != a {
			t.Errorf("%+v is parsed as %+v, error %v", a, got, err)
		}
	}
}
