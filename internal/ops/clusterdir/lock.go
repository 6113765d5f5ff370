package clusterdir

import (
	"sync"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
)

// lockWait is how long a command waits for another one, which may have been suspended.
const lockWait = 30 * time.Second

var inProcess sync.Mutex // not every file system can lock directories

// Lock keeps concurrent calls and commands from mixing cluster.toml and operators.toml of different epochs, and from
// losing each other's signatures and names of frontends. If it cannot lock the directory, it excludes only the calls of
// this process. It must not be nested.
func Lock(dir string) (unlock func()) {
	release, err := reconfig.LockDirectory(dir, lockWait)
	inProcess.Lock()
	return func() {
		if inProcess.Unlock(); err == nil {
			release()
		}
	}
}
