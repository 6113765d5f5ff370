package main

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/primebft/prime/internal/sys/hugepages"
)

// A replica's process and the one that measures speak in values of package gob: first a setup and its answer, then
// orders, each with its answer, until standard input ends.

// order asks a replica for a load, or for what it has executed.
type order struct {
	Load  load
	Count uint64 // without a load: to answer after so many updates have been executed
}

// answer is what became of an order.
type answer struct {
	Err   string
	Takes bool // users submit here
	Done  done
	Count uint64
	Sum   uint32
}

// times of a replica's process.
const (
	readyLimit  = 3 * time.Minute  // connecting up to 1,000 clients to each replica, and electing a leader
	settleLimit = 60 * time.Second // executing what others have executed
	heap        = 1 << 30          // about what a busy replica's heap grows to
)

// serve is a replica's process. Every engine gets the huge pages that prime run asks for.
func serve(in io.Reader, out io.Writer) error {
	hugepages.Advise(heap)
	orders, answers := gob.NewDecoder(in), gob.NewEncoder(out)
	var s setup
	if err := orders.Decode(&s); err != nil {
		return err
	}
	e, err := engineNamed(s.Engine)
	if err != nil {
		return err
	}
	l := new(ledger)
	ctx, cancel := context.WithTimeout(context.Background(), readyLimit)
	defer cancel()
	r, err := e.open(ctx, s, l)
	if err != nil {
		return answers.Encode(answer{Err: fmt.Sprintf("r%d cannot start: %v", s.ID, err)})
	}
	if err := answers.Encode(answer{Takes: r.takes()}); err != nil {
		return err
	}
	for {
		var o order
		if err := orders.Decode(&o); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := answers.Encode(obey(s.ID, r, l, o)); err != nil {
			return err
		}
	}
}

// obey does what an order says.
func obey(id int, r replica, l *ledger, o order) (a answer) {
	if o.Count == 0 {
		var err error
		if o.Load.Watch {
			a.Done, err = o.Load.watch(id, r, l)
		} else {
			a.Done, err = o.Load.run(id, r)
		}
		if err != nil {
			a.Err = fmt.Sprintf("r%d did not execute an update: %v", id, err)
		}
		return a
	}
	limit := time.NewTimer(settleLimit)
	defer limit.Stop()
	select {
	case <-l.after(o.Count):
	case <-limit.C:
		a.Err = fmt.Sprintf("r%d has not executed all updates %s after the last", id, settleLimit)
	}
	a.Count, a.Sum = l.state()
	return a
}

// runReplica is serve for main.
func runReplica() error { return serve(os.Stdin, os.Stdout) }
