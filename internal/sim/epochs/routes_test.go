package epochs

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"hash"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/simtest"
)

var (
	digestSeeds = flag.Uint64("digests", absenceEvery, "number of seeds in TestDigests")
	printEvents = flag.Bool("events", false, "print the traces of scripts, and the events that TestDigests hashes")
)

// The routes by which a replica leaves an epoch whose end it has missed, and the waits on the way.
const (
	routeRelease   = "release by operators"
	routeNext      = "next change"
	routeChain     = "chain"
	routeSkip      = "skip"
	routeAdmission = "admission"
	waitExamining  = "wait for evidence of a forced change"
	waitEnded      = "wait for confirmation after a forced change"
	waitFormerF    = "wait for confirmation of a lower f"
)

// routeOf classifies an output of a Member by its effects. It returns "" for all other outputs.
func routeOf(r *replica, out membership.Output) string {
	switch follows := out.Follow != nil && out.State != membership.Leaving; {
	case follows && r.machine == r.sim.absence.released: // no correct peer is up to confirm another route
		return routeRelease
	case follows && r.machine.skip != nil && r.machine.skip.change == out.Follow.Digest():
		return routeSkip
	case follows && !r.epoch.hasBegun():
		return routeAdmission
	case follows && out.Follow.Change.Epoch > r.epoch.Cluster.Epoch+1:
		return routeChain
	case follows:
		return routeNext
	case strings.Contains(out.Why, "cannot confirm a later one yet"):
		return waitEnded
	case strings.HasPrefix(out.Why, "too few peers confirm"), strings.HasPrefix(out.Why, "no peer shows that the forced"):
		return waitFormerF
	case r.startup.check == membership.BoundedCheck && out.Memory == host.Undecided &&
		r.sim.Now.Sub(r.Offset) > membership.StaleCheckTime: // only an examination extends the check
		return waitExamining
	}
	return ""
}

// routeSet is an observer that notes the routes of the absent and released replicas.
type routeSet map[string]bool

func (routeSet) sent(*replica, *wire.Envelope) {}
func (routeSet) wrote(*machine)                {}

func (taken routeSet) stepped(r *replica, out membership.Output) {
	if slices.Contains(r.sim.absence.away, r.machine) || r.machine == r.sim.absence.released {
		taken[routeOf(r, out)] = true
	}
}

// TestEveryRouteIsTaken runs the absences of the first 200 seeds. Each route must occur in at least five of them.
func TestEveryRouteIsTaken(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	seeds := map[string][]uint64{}
	for o := (Options{Seed: 1}); o.Seed <= 200; o.Seed++ {
		if !o.hasAbsence() {
			continue
		}
		taken := routeSet{}
		report := runAbsence(o, taken)
		if v := report.Violation; v != nil {
			t.Fatalf("%s at %v: %s\n%s", report.Cluster, v.At, v.What, o.Replay())
		}
		for route := range taken {
			seeds[route] = append(seeds[route], o.Seed)
		}
	}
	for _, route := range []string{routeRelease, routeNext, routeChain, routeSkip, routeAdmission, waitExamining,
		waitEnded, waitFormerF} {
		t.Logf("%s: %d seeds: %v", route, len(seeds[route]), seeds[route])
		if len(seeds[route]) < 5 {
			t.Errorf("%s: fewer than 5 seeds", route)
		}
	}
}

// digests is an observer that hashes the messages, the small files after each write, and the other outputs of Members.
type digests struct{ messages, writes, outputs hash.Hash }

func record(h hash.Hash, m *machine, values ...any) {
	line := fmt.Sprintln(int64(m.sim.Now), m, values)
	h.Write([]byte(line))
	if *printEvents {
		fmt.Print(line)
	}
}

func (d digests) sent(_ *replica, env *wire.Envelope) { d.messages.Write(env.Content) }

func (d digests) stepped(r *replica, out membership.Output) {
	for _, q := range out.Ask {
		record(d.messages, r.machine, "asks", q.Topic, q.To.Links, q.Epoch, q.Patience,
			fmt.Sprintf("key=%.4x change=%.4x %.4x", q.To.Key, q.Change, sha256.Sum256(append([]byte(q.Trusted), q.Decision...))))
	}
	record(d.outputs, r.machine, out.State, out.Why, out.Wake, out.Follow != nil, out.Reset, out.Removed,
		out.RemovedBy != nil, out.Unwitnessed, out.Outdated, out.Memory, out.By, out.Fetch.Ordinal, out.Announce != nil)
}

func (d digests) wrote(m *machine) {
	var changes []string
	for _, e := range slices.Concat(m.dir.begun, m.dir.voted) {
		changes = append(changes, fmt.Sprintf("%.4x/%t/%t", e.change, m.dir.completions[e] != nil,
			slices.Contains(m.dir.unserved, e)))
	}
	record(d.writes, m, "stores", m.running.Cluster.Epoch, len(m.dir.begun), changes, m.dir.marked, m.dir.ending.Cut)
}

// TestDigests prints digests of each run, by which two versions of package membership can be compared. It checks that
// those of one seed are reproducible.
func TestDigests(t *testing.T) {
	simtest.NotUnderRace(t)
	for o := (Options{Seed: 1}); o.Seed <= *digestSeeds; o.Seed++ {
		check := func(name string, run func(Options, observer) Report) {
			t.Run(fmt.Sprint(name, "/", o.Seed), func(t *testing.T) {
				got := digestRun(t, o, run)
				fmt.Println("digest", name, o.Seed, got)
				if o.Seed == absenceEvery && got != digestRun(t, o, run) {
					t.Error("a second run has other digests")
				}
			})
		}
		check("random", runRandom)
		if o.hasAbsence() {
			check("absence", runAbsence)
		}
	}
}

func digestRun(t *testing.T, o Options, run func(Options, observer) Report) string {
	t.Helper()
	if *printEvents {
		o.Trace = os.Stdout
	}
	d := digests{sha256.New(), sha256.New(), sha256.New()}
	report := run(o, d)
	if v := report.Violation; v != nil {
		t.Errorf("%s at %v: %s", report.Cluster, v.At, v.What)
	}
	return fmt.Sprintf("lasted=%v messages=%.8x writes=%.8x outputs=%.8x", report.Lasted, d.messages.Sum(nil),
		d.writes.Sum(nil), d.outputs.Sum(nil))
}
