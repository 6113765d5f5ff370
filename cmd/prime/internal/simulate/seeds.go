package simulate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/sim/check"
)

// parseSeeds reads A-B or A.
func parseSeeds(text string) (first, last uint64, err error) {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	first, err = strconv.ParseUint(from, 10, 64)
	if err == nil {
		last, err = strconv.ParseUint(to, 10, 64)
	}
	if err != nil || last < first {
		return 0, 0, fmt.Errorf("--seeds %q: specify a range such as 1-2000, or one seed such as 17", text)
	}
	return first, last, nil
}

// eachSeed calls run with every seed, on all processors, or one after the other if there is a trace, and returns when
// all calls have. It begins none after ctx has ended or --for has passed. The calls of record do not overlap.
func (c *Command) eachSeed(ctx context.Context, first, last uint64, run func(seed uint64) (record func())) {
	if c.For > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.For)
		defer cancel()
	}
	workers := runtime.GOMAXPROCS(0)
	if c.Trace {
		workers = 1
	}
	seeds := make(chan uint64)
	go func() {
		defer close(seeds)
		for seed := first; ctx.Err() == nil; seed++ {
			select {
			case seeds <- seed:
			case <-ctx.Done():
				return
			}
			if seed == last {
				return
			}
		}
	}()
	var mu sync.Mutex
	var running sync.WaitGroup
	for range workers {
		running.Go(func() {
			for seed := range seeds {
				record := run(seed)
				mu.Lock()
				record()
				mu.Unlock()
			}
		})
	}
	running.Wait()
}

type violation struct {
	Seed   uint64 `json:"seed"`
	What   string `json:"what"`
	Replay string `json:"replay"`
}

type violations []violation

// add records and prints a violation, unless it is nil.
func (all *violations) add(w io.Writer, kind, cluster string, v *check.Violation, replay string) {
	if v != nil {
		*all = append(*all, violation{Seed: v.Seed, What: v.What, Replay: replay})
		fmt.Fprintf(w, "%s %d, %s, at %v: %s\n  replay: %s\n", kind, v.Seed, cluster, v.At, v.What, replay)
	}
}

// trace returns the writer for --trace, or nil.
func (c *Command) trace(on *commandline.Invocation) io.Writer {
	if c.Trace {
		return on.Err
	}
	return nil
}

// conclude sorts the violations of a summary, prints the summary, and returns the command's error.
func (c *Command) conclude(on *commandline.Invocation, sum any, text func(io.Writer), found violations, runs int,
	unit string) error {
	slices.SortFunc(found, func(a, b violation) int { return cmp.Compare(a.Seed, b.Seed) })
	if !c.JSON {
		text(on.Out)
	} else if err := on.PrintJSON(sum); err != nil {
		return err
	}
	switch {
	case on.Context.Err() != nil:
		return fmt.Errorf("interrupted after %d %s", runs, unit)
	case len(found) > 0:
		return fmt.Errorf("%d of %d %s violated an invariant", len(found), runs, unit)
	}
	return nil
}
