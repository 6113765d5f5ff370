package running

import (
	"fmt"
	"io"
	"log/slog"

	"github.com/primebft/prime/admin"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/sys/address"
)

// ServeFollower serves the metrics and the health check of a follower at an address, until the result is closed.
func ServeFollower(at string, f *follow.Follower, log *slog.Logger) (io.Closer, error) {
	l, err := address.Listen(at)
	if err != nil {
		return nil, fmt.Errorf("cannot serve metrics and health at %s: %w; choose another address", at, err)
	}
	return admin.ServeFollower(l, f, log, at), nil
}
