package remote

import (
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/rpc/appsocket"
)

func TestOversizedResult(t *testing.T) {
	t.Parallel()
	s, socket := start(t)
	all := [][]byte{[]byte("first"), make([]byte, appsocket.MaxFrame+1), []byte("last")}
	ended := make(chan error, 1)
	go func() {
		ended <- Serve(t.Context(), socket, app.Func(func(r app.Record) []byte { return all[r.Ordinal-1] }), Options{})
		_ = s.Close() // so that Deliver returns
	}()
	got := s.Deliver(batch(1, 3))
	if got == nil {
		t.Fatal(<-ended)
	}
	if string(got[0]) != "first" || !reply.IsTooLarge(got[1]) || string(got[2]) != "last" {
		t.Errorf("results: %.8q", got)
	}
}
