package iolock

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTimePassesWhileWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Mutex
		begun := time.Now()
		m.RLock()
		m.RLock()
		time.AfterFunc(time.Hour, m.RUnlock)
		time.AfterFunc(2*time.Hour, m.RUnlock)
		for range 2 {
			m.Lock()
			time.AfterFunc(time.Hour, m.Unlock)
		}
		m.RLock()
		defer m.RUnlock()
		if waited := time.Since(begun); waited != 4*time.Hour {
			t.Errorf("waited %s, want 4h", waited)
		}
	})
}
