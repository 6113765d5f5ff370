package delivery

import (
	"errors"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/sim/memfs"
)

func TestReadErrorIsNoDivergence(t *testing.T) {
	memfs.New("/m").FailEach("/m", memfs.EIO, func() error {
		_, err := OpenTrust("/m", nil)
		return err
	}, func(_ *memfs.FS, op memfs.Op, err error) {
		if errors.Is(err, ErrDiffers) || errors.Is(err, syscall.EIO) != (op.N > 0) {
			t.Errorf("EIO at %+v: %v", op, err)
		}
	})
}
