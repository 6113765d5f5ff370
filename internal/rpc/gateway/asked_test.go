package gateway

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/vtime"
)

// TestAskedBeforeItAnswers: those who ask a replica that is starting wait until it answers, but only as many of them as
// there are places. After the end nobody is answered.
func TestAskedBeforeItAnswers(t *testing.T) { vtime.Test(t, testAskedBeforeItAnswers) }

func testAskedBeforeItAnswers(t *testing.T) {
	a := NewAsked(slog.New(slog.DiscardHandler))
	const beyond = 10
	gone := make(chan struct{}, mostAsking+beyond+1)
	ask := func() {
		here, there := net.Pipe()
		a.Take(tls.Server(there, &tls.Config{}))
		go func() {
			_, _ = io.Copy(io.Discard, here)
			gone <- struct{}{}
		}()
	}
	for range mostAsking + beyond {
		ask()
	}
	for range beyond {
		<-gone
	}
	vtime.Elapse(time.Millisecond) // the goroutines of the closed connections end
	answered := make(chan struct{}, mostAsking+beyond+1)
	a.Begin(func(net.Conn) { answered <- struct{}{} })
	for range mostAsking {
		<-answered
		<-gone // who has been answered
	}
	a.Close()
	ask()
	<-gone
	if len(answered) > 0 {
		t.Error("it answers after its end, or those who gave way")
	}
}
