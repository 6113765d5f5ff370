package main

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/rpc/appsocket"
)

// TestWords is a replica's side of the socket: the program counts, ends, begins again and goes on where it was.
// test/e2e has it attached to a real replica.
func TestWords(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := appsocket.New(appsocket.Info{Replica: 1, Epoch: 1}, slog.New(slog.DiscardHandler))
	if err := s.Listen(dir, ""); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	ordinal := uint64(0)
	deliver := func(word, want string) {
		t.Helper()
		ordinal++
		r := app.Record{Epoch: 1, Ordinal: ordinal, Index: 1, Total: 1, Origin: 1, Client: [32]byte{9}, Seq: ordinal, Payload: []byte(word)}
		noop := app.Record{Epoch: 1, Ordinal: ordinal + 1, Index: 1, Total: 1}
		ordinal++
		if results := s.Deliver([]app.Record{r, noop}); len(results) != 2 || string(results[0]) != want || len(results[1]) != 0 {
			t.Fatalf("%s: %q, want %s", word, results, want)
		}
	}
	serve := func() (stop func()) {
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- run(ctx, filepath.Join(dir, appsocket.SocketName), filepath.Join(dir, "words.json")) }()
		return func() {
			t.Helper()
			cancel()
			if err := <-ended; err != nil {
				t.Fatal(err)
			}
		}
	}
	stop := serve()
	deliver("ja", "1")
	deliver("nein", "1")
	deliver("ja", "2")
	stop()
	stop = serve()
	deliver("ja", "3")
	deliver("nein", "2")
	stop()
}

// TestStateAheadOfTheReplica: the replica refuses the stored state. The program keeps that file, and starts empty.
func TestStateAheadOfTheReplica(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := appsocket.New(appsocket.Info{Replica: 1, Epoch: 1}, slog.New(slog.DiscardHandler))
	ahead := words{After: app.Position{Ordinal: 7, Index: 1}, Count: map[string]int{"ja": 7}, path: dir + "/words.json"}
	if err := errors.Join(s.Listen(dir, ""), ahead.save()); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() {
		err := run(t.Context(), filepath.Join(dir, appsocket.SocketName), ahead.path)
		s.Interrupt()
		ended <- err
	}()
	results := s.Deliver([]app.Record{{Epoch: 1, Ordinal: 1, Index: 1, Total: 1, Origin: 1, Client: [32]byte{9}, Seq: 1,
		Payload: []byte("ja")}})
	s.Interrupt()
	if err := <-ended; err != nil || len(results) != 1 || string(results[0]) != "1" {
		t.Errorf("the results are %q; %v", results, err)
	}
	if kept, err := load(ahead.path + ".7.1"); err != nil || kept.Count["ja"] != 7 {
		t.Errorf("the earlier state is %+v; %v", kept, err)
	}
}
