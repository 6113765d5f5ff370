package preauth

import (
	"errors"
	"io"
	"syscall"
)

// HungUp reports whether a handshake failed because the caller closed the connection. That needs no warning: port
// probes do it, and so does a caller that has asked all replicas and already has enough answers.
func HungUp(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
