package identity

import (
	"context"
	"errors"
	"testing"
	"time"
)

// TestSilentDevice: whoever waits for a device that hangs can be told to end.
func TestSilentDevice(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	asked, hangs := make(chan struct{}), make(chan struct{})
	defer close(hangs)
	ended := make(chan error, 1)
	go func() {
		_, err := await(ctx, "/dev/tpmrm0", func() (int, error) {
			close(asked)
			<-hangs
			return 1, nil
		})
		ended <- err
	}()
	<-asked
	cancel()
	select {
	case err := <-ended:
		if !errors.Is(err, ErrSilent) || !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	case <-time.After(time.Minute):
		t.Error("it waits for the device")
	}
	if got, err := await(t.Context(), "", func() (int, error) { return 7, nil }); got != 7 || err != nil {
		t.Error(got, err)
	}
}
