package main

import (
	"fmt"
	"runtime"
	"syscall"
)

// site is a network namespace. Its only route leads to a TUN device of the router, so no packet can leave the machine.
// The namespace has no name, and the kernel removes it even if this process is killed.
type site struct {
	tun   int // a non-blocking file descriptor, or -1
	calls chan func()
}

func newSite(id int, congestion string) (*site, error) {
	s := &site{tun: -1, calls: make(chan func())}
	go func() {
		runtime.LockOSThread() // never unlocked, so that no other goroutine runs in the namespace
		for call := range s.calls {
			call()
		}
	}()
	err := s.do(func() error { return s.create(id, congestion) })
	if err != nil {
		s.close()
		return nil, fmt.Errorf("cannot emulate a network: %w", err)
	}
	return s, nil
}

// do calls a function in the namespace. Its sockets and child processes stay there.
func (s *site) do(call func() error) error {
	result := make(chan error)
	s.calls <- func() { result <- call() }
	return <-result
}

func (s *site) close() {
	close(s.calls)
	_ = syscall.Close(s.tun)
}
