package main

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/cmd/prime-classic/internal/bridge"
	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
)

//make:test-slow
func TestClientLeavesNoBacklogInTheSocket(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	key, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		c := &clientCmd{ID: 1, Outstanding: maxOutstanding, ipcFlags: ipcFlags{Protocol: "4.1"}}
		client, daemon := net.Pipe()
		defer client.Close()
		_ = daemon.SetDeadline(time.Now().Add(time.Minute))
		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		go func() { _ = c.exchange(ctx, cancel, client, client, key, func(time.Duration) {}) }()
		count := 0
		for buffer := make([]byte, ipc.MaxDatagram); ; count++ {
			if _, err := daemon.Read(buffer); err != nil {
				break
			}
		}
		if count != bridge.MaxInFlight {
			t.Errorf("%d updates are in flight, want %d", count, bridge.MaxInFlight)
		}
	})
}

// The daemon takes no update until the client has read the previous response.
func TestClientReadsBeforeItsWindowIsFull(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		c := &clientCmd{ID: 1, Count: 10, Outstanding: 4, ipcFlags: ipcFlags{Protocol: "4.1"}}
		client, daemon := net.Pipe()
		defer client.Close()
		_ = client.SetDeadline(time.Now().Add(time.Minute))
		go func() {
			for buffer := make([]byte, ipc.MaxDatagram); ; {
				n, _ := daemon.Read(buffer)
				e, err := c.layout().ParseUpdate(buffer[:n], ipc.Keys{c.sender(): &key.PublicKey})
				if err != nil {
					return
				}
				_, _ = daemon.Write(c.layout().EncodeDelivery(ipc.Delivery{Event: e}))
			}
		}()
		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		count := uint(0)
		if err := c.exchange(ctx, cancel, client, client, key, func(time.Duration) { count++ }); count != c.Count {
			t.Errorf("%d updates were answered: %v", count, err)
		}
	})
}
