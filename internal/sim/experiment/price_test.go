package experiment

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/cpu"
	"github.com/primebft/prime/internal/sim/simtest"
)

var rewrite = flag.Bool("rewrite", false, "accept what an update costs now")

const (
	pricesFile = "../testdata/prices.txt"
	dearer     = 1.05 // of a price may be counted before that is a failure
	cheaper    = 0.90 // less than this of a price is one too: the next rise would go unnoticed
)

// priced is what is counted, the same on every machine. Allocations are those of the core and of the encoding.
var priced = [...]string{"signatures", "verifications", "messages", "bytes", "allocations", "allocated-bytes"}

// price is what all replicas together do for one update, in the order of priced.
type price [len(priced)]float64

// TestPrices: an update costs what ../testdata/prices.txt says, or a little more or less. Run with -rewrite to accept
// what it costs now. The test is not parallel, because allocations of others would be counted too.
func TestPrices(t *testing.T) {
	simtest.NotUnderRace(t)
	list := readPrices(t)
	for outstanding, before := range list {
		now := count(t, outstanding, nil)
		list[outstanding] = now
		if !*rewrite {
			for _, problem := range compare(outstanding, before, now) {
				t.Error(problem)
			}
		}
	}
	if *rewrite {
		writePrices(t, list)
	}
}

// TestPricesFindWaste: acknowledgements that are sent one by one are found, and so is a memory for signatures that is
// too small.
func TestPricesFindWaste(t *testing.T) {
	simtest.NotUnderRace(t)
	const outstanding = 1000 // lighter loads take the fast path, which has few acknowledgements and summaries
	before := readPrices(t)[outstanding]
	for want, waste := range map[string]func(*server){
		"allocations": func(s *server) { s.machine = oneByOne{s.machine} },
		"verifications": func(s *server) {
			k := s.trial.setup
			s.cpu.Verifier = sign.NewVerifier(k.Keyring, s.cpu.Meter, 0)
			s.cpu.Filter = sign.NewJudge(s.cpu.Verifier, s.trial.group.N())
		},
	} {
		found := strings.Join(compare(outstanding, before, count(t, outstanding, waste)), "\n")
		if !strings.Contains(found, fmt.Sprintf("%d outstanding: %s for each update rose from", outstanding, want)) {
			t.Errorf("nothing is said of %s:\n%s", want, found)
		}
	}
}

// TestPricesBothWays: what rises or falls much is named, with what it was and is, and what to do; little change is
// none.
func TestPricesBothWays(t *testing.T) {
	t.Parallel()
	found := compare(10, price{1, 1, 1, 100, 1, 1}, price{1.04, 0.91, 1, 106, 0.8, 1})
	if len(found) != 2 || !strings.Contains(found[0], "bytes for each update rose from 100 to 106 (+6 %)") ||
		!strings.Contains(found[1], "allocations for each update fell from 1 to 0.8 (-20 %): lower the limit") {
		t.Errorf("%q", found)
	}
}

// oneByOne is a machine that sends each acknowledgement by itself.
type oneByOne struct{ core.Machine }

// Step implements core.Machine.
func (o oneByOne) Step(now clock.Instant, in core.Input, out *effect.Output) {
	o.Machine.Step(now, in, out)
	for i := range out.Sends {
		ack, ok := out.Sends[i].Msg.(*wire.PreorderAck)
		if !ok {
			continue
		}
		for k := range ack.Parts[1:] {
			single := out.Sends[i]
			single.Msg = &wire.PreorderAck{Incarnations: ack.Incarnations, Parts: ack.Parts[k+1 : k+2]}
			out.Sends = append(out.Sends, single)
		}
		out.Sends[i].Msg = &wire.PreorderAck{Incarnations: ack.Incarnations, Parts: ack.Parts[:1]}
	}
}

// count measures with so many updates outstanding at each replica; alter, if it is not nil, changes each before. It
// depends on how messages happen to meet, by some per cent. So this is the mean of short runs on processors of
// different speed.
func count(t *testing.T, outstanding int, alter func(*server)) (mean price) {
	t.Helper()
	const runs, replayed = 32, 8
	for run := range runs {
		e := LANExperiment(4, 4*outstanding)
		e.Payload, e.Seed, e.WarmUp, e.Measure = 300, uint64(run), 60*time.Millisecond, 100*time.Millisecond
		e.Costs = scaled(e.Costs, 0.5+float64(run)/runs)
		x, err := e.trial()
		if err != nil {
			t.Fatal(err)
		}
		var all []heard
		for _, s := range x.servers {
			if run%(runs/replayed) == 0 {
				s.machine = &recorder{s.machine, s.id, &all}
			}
			if alter != nil {
				alter(s)
			}
		}
		m, err := x.measure()
		if err != nil {
			t.Fatal(err)
		}
		for i, v := range []float64{m.Signatures, m.Verifications, m.Messages, m.BytesPerUpdate} {
			mean[i] += v / runs
		}
		if run%(runs/replayed) == 0 {
			times, bytes := allocated(t, x, all)
			mean[4] += times / float64(len(x.stream)*replayed)
			mean[5] += bytes / float64(len(x.stream)*replayed)
		}
	}
	return mean
}

// scaled is the costs of a processor that needs so many times as long.
func scaled(c cpu.Costs, by float64) cpu.Costs {
	for _, d := range []*time.Duration{
		&c.Sign, &c.Verify, &c.VerifyReplica, &c.Hash, &c.Code, &c.Step, &c.Frame, &c.Execute,
	} {
		*d = time.Duration(float64(*d) * by)
	}
	return c
}

// compare is what is wrong with what was counted.
func compare(outstanding int, before, now price) (problems []string) {
	for i, name := range priced {
		change, advice := "", ""
		switch {
		case now[i] > dearer*before[i]:
			change, advice = "rose", "if that is wanted, accept it"
		case now[i] < cheaper*before[i]:
			change, advice = "fell", "lower the limit, so that a rise back is found,"
		default:
			continue
		}
		problems = append(problems, fmt.Sprintf("%d outstanding: %s for each update %s from %.4g to %.4g (%+.0f %%): "+
			"%s with go test ./internal/sim/experiment -run 'TestPrices$' -rewrite", outstanding, name, change, before[i],
			now[i],
			100*(now[i]/before[i]-1), advice))
	}
	return problems
}

// readPrices reads the table, by how many updates are outstanding at each replica.
func readPrices(t *testing.T) map[int]price {
	t.Helper()
	text, err := os.ReadFile(pricesFile)
	if err != nil {
		t.Fatal(err)
	}
	list := map[int]price{}
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		outstanding, err := strconv.Atoi(words[0])
		if err != nil {
			continue // what the table is, and its head
		}
		var p price
		for i := range p {
			if p[i], err = strconv.ParseFloat(words[i+1], 64); err != nil {
				t.Fatal(err)
			}
		}
		list[outstanding] = p
	}
	if len(list) == 0 {
		t.Fatal("there are no prices")
	}
	return list
}

func writePrices(t *testing.T, list map[int]price) {
	t.Helper()
	var b bytes.Buffer
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "outstanding\t"+strings.Join(priced[:], "\t"))
	var loads []int
	for outstanding := range list {
		loads = append(loads, outstanding)
	}
	slices.Sort(loads)
	for _, outstanding := range loads {
		fmt.Fprint(w, outstanding)
		for _, v := range list[outstanding] {
			fmt.Fprintf(w, "\t%.4g", v)
		}
		fmt.Fprintln(w)
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(pricesFile, b.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}
