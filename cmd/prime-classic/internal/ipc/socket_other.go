//go:build !linux

package ipc

import (
	"errors"
	"io"
)

var errSystem = errors.New("the C implementation's sockets are supported only on Linux")

// Listen fails, because this system does not report the sender of a datagram.
func Listen(string) (io.ReadCloser, error) { return nil, errSystem }

// Dial fails like Listen.
func Dial(string) (Sender, error) { return nil, errSystem }

type noActivity struct{}

// WatchActivity observes nothing on this system, where Listen fails.
func WatchActivity(string) Activity { return noActivity{} }

func (noActivity) Clear() bool { return false }
func (noActivity) Seen() bool  { return false }
