package memfs

import (
	"syscall"

	"github.com/primebft/prime/internal/sys/vfs"
)

// FailEach calls run once for each of run's file operations, which then fails with the error that fault returns, and
// once more without a fault. Each call has its own clone of m, mounted at dir. check follows on the same clone, without
// faults, with the failed operation, if any, and run's result. run must not use the file system concurrently.
func (m *FS) FailEach(dir string, fault func(*FS) error, run func() error, check func(m *FS, failed Op, err error)) {
	try := func(n int) (failed Op) {
		c := m.Clone()
		defer vfs.Mount(dir, c)()
		c.SetHook(func(op Op) error {
			if op.N != n {
				return nil
			}
			failed = op
			return fault(c)
		})
		err := run()
		c.SetHook(nil)
		c.Restart()
		check(c, failed, err)
		return failed
	}
	for n := 1; try(n).N == n; {
		n++
	}
}

// EIO is a fault for FailEach: one I/O error.
func EIO(*FS) error { return syscall.EIO }

// Killed is a fault for FailEach: the process is killed.
func Killed(m *FS) error {
	m.Kill()
	return ErrDown
}
