package succession

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

var everySplit = flag.Bool("every-split", false, "let states differ also among six and seven replicas")

func clusterSizes() []int {
	if *everySplit {
		return []int{4, 6, 7}
	}
	return []int{4}
}

// partitions returns the ways to divide n replicas into groups of at most a size, each with its largest group first.
func partitions(n, most int) (all [][]int) {
	if n == 0 {
		return [][]int{nil}
	}
	for first := min(n, most); first > 0; first-- {
		for _, rest := range partitions(n-first, first) {
			all = append(all, append([]int{first}, rest...))
		}
	}
	return all
}

// split is one case of TestSplits.
type split struct {
	sizes    []int
	encoding bool   // the states are equal, and only their snapshots differ
	event    string // see TestSplits
}

// groupOf returns the index of a replica's group. r1 is in the largest.
func (s split) groupOf(id int) (index int) {
	for id -= s.sizes[0]; id > 0; id -= s.sizes[index] {
		index++
	}
	return index
}

// value returns what a replica stores for the update "stamp".
func (s split) value(id int) int {
	if s.encoding {
		return 0
	}
	return s.groupOf(id)
}

// TestSplits divides the replicas' applications in every way. Only a quorum may overrule a state, some replica must
// warn or stop, and the cluster must be repairable. The events are: the largest group votes first or last; all replicas
// restart during the dispute; an epoch's last checkpoint reveals it; the last replica equivocates.
//
//make:test-long
//make:test-virtual (3:1|2:2),encoding=false,first
func TestSplits(t *testing.T) {
	for _, n := range clusterSizes() {
		for _, groups := range partitions(n, n-1) {
			for _, encoding := range []bool{false, true} {
				for _, event := range []string{"first", "last", "restart", "epoch", "equivocation"} {
					s := split{groups, encoding, event}
					name := strings.ReplaceAll(strings.Trim(fmt.Sprint(groups), "[]"), " ", ":")
					t.Run(fmt.Sprintf("%s,encoding=%v,%s", name, encoding, event), func(t *testing.T) {
						runMixed(t, s.programs(n), s.run, primetest.WithReplicasSubmit())
					})
				}
			}
		}
	}
}

func (s split) programs(n int) (all []program) {
	for id := 1; id <= n; id++ {
		p := program{stamp: s.value(id)}
		if s.encoding {
			p.encoding = s.groupOf(id)
		}
		if (s.groupOf(id) == 0) != (s.event == "first") {
			p.write = time.Second
		}
		all = append(all, p)
	}
	return all
}

func (s split) run(c *mixedCluster) {
	n, quorum := c.group.N(), s.sizes[0] >= c.group.Quorum()
	if s.event == "equivocation" {
		c.Attack(n, "two-checkpoints")
		n--
	}
	if s.event == "epoch" {
		s.wantOutcome(c, c.failAfterVotes("stamp", time.Minute))
	} else {
		c.submit("stamp")
	}
	if err := c.backup(time.Minute); n == c.group.N() {
		s.wantOutcome(c, err)
	}
	vtime.Elapse(5 * time.Second)
	if s.event == "restart" && !quorum {
		for _, id := range c.IDs() {
			c.Restart(id)
		}
		vtime.Elapse(15 * time.Second)
	}
	s.checkNothingDestroyed(c, n, quorum)
	switch {
	case s.event == "equivocation":
		for _, id := range c.IDs() {
			c.Kill(id)
		}
	case quorum:
		s.healMinority(c)
	default:
		s.checkDispute(c)
		s.resolveDispute(c)
	}
}

// wantOutcome checks the result of a command that needs a stable checkpoint.
func (s split) wantOutcome(c *mixedCluster, err error) {
	if c.t.Helper(); s.sizes[0] >= c.group.Quorum() {
		c.must(err)
	} else if err == nil || !strings.Contains(err.Error(), "states differ") {
		c.t.Fatalf("the command does not report that the states differ: %v", err)
	}
}

// checkNothingDestroyed examines the first n replicas.
func (s split) checkNothingDestroyed(c *mixedCluster, n int, quorum bool) {
	noticed := s.groupOf(n) == 0 // only the Byzantine replica differs
	for id := 1; id <= n; id++ {
		err := c.Replica(id).Err()
		if overruled := quorum && s.groupOf(id) != 0; (err != nil) != overruled ||
			overruled && !errors.Is(err, prime.ErrCrashed) {
			c.t.Fatalf("r%d: overruled %v, but its error is %v", id, overruled, err)
		}
		if _, value := c.App(id).state(); value != s.value(id) {
			c.t.Fatalf("r%d has the value %d instead of its own, %d", id, value, s.value(id))
		}
		noticed = noticed || err != nil || c.warning(id, health.StatesDiffer) != ""
	}
	if !noticed {
		c.t.Fatalf("no replica warns or stops\n%s", c)
	}
}

// healMinority restarts the overruled replicas with the correct program.
func (s split) healMinority(c *mixedCluster) {
	clear(c.programs)
	for _, id := range c.IDs()[s.sizes[0]:] {
		c.Restart(id)
	}
	c.wantHealed(0)
	for _, id := range c.IDs()[s.sizes[0]:] {
		s.wantEvidence(c, id)
	}
}

// wantEvidence checks that a replica has kept one checkpoint with its own snapshot.
func (s split) wantEvidence(c *mixedCluster, id int) {
	files, err := vfs.Match(c.Dir(id), "disputed-*")
	if c.must(err); len(files) != 1 {
		c.t.Fatalf("r%d has kept %q", id, files)
	}
	kept, err := vfs.ReadFile(files[0])
	own := fmt.Appendln(nil, "stamped", 1, s.value(id), s.groupOf(id)-s.value(id))
	if c.must(err); !bytes.Contains(kept, own) {
		c.t.Fatalf("%s lacks %q", files[0], own)
	}
}

// checkDispute checks the warnings and refusals of a cluster in which no group is a quorum.
func (s split) checkDispute(c *mixedCluster) {
	var groups []string
	for _, id := range c.IDs() {
		if s.groupOf(id) == len(groups) {
			groups = append(groups, "")
		}
		groups[s.groupOf(id)] = strings.TrimSpace(fmt.Sprint(groups[s.groupOf(id)], " r", id))
	}
	for _, id := range c.IDs() {
		if text := c.warning(id, health.StatesDiffer); !strings.Contains(text, "["+strings.Join(groups, " | ")+"]") {
			c.t.Fatalf("the warning of r%d does not list %q: %q", id, groups, text)
		}
		outvoted := slices.ContainsFunc(c.IDs(), func(other int) bool {
			return s.groupOf(other) != s.groupOf(id) && s.sizes[s.groupOf(other)] > c.group.F()
		})
		want := "ok"
		if outvoted {
			want = "unavailable"
			_, submitted := c.Replica(id).Submit(c.limit(time.Second), []byte("add"))
			_, asked := c.Replica(id).Query(c.limit(time.Second), []byte("get"))
			if !errors.Is(submitted, prime.ErrApplication) || asked == nil {
				c.t.Fatalf("r%d is outvoted. Submit: %v. Query: %v", id, submitted, asked)
			}
		} else if s.event == "epoch" {
			want = "stalled"
		}
		if got := c.condition(id); got != want {
			c.t.Fatalf("r%d is %s, want %s", id, got, want)
		}
	}
	if s.event == "epoch" {
		return
	}
	if err := c.reconfigure(manage.Change{}, 20*time.Second); err == nil || c.Config().Epoch != 1 ||
		!strings.Contains(err.Error(), health.StatesDiffer) {
		c.t.Fatalf("an ordinary change: %v", err)
	}
	// A client gets the answer of the only group with f+1 members, and none if there are two.
	answer, err := c.conn.Query(c.limit(5*time.Second), []byte("get"))
	if s.sizes[1] > c.group.F() && err == nil || err == nil && string(answer.Value) != "1 0" {
		c.t.Fatalf("a client has accepted %q", answer.Value)
	}
	if s.sizes[0] > c.group.F() && s.sizes[1] <= c.group.F() && c.submit("add") != "2 0" {
		c.t.Fatal("a client has accepted the result of a minority")
	}
}

// resolveDispute installs the correct program, and forces a reconfiguration unless that is enough.
func (s split) resolveDispute(c *mixedCluster) {
	if s.encoding && s.event != "epoch" {
		clear(c.programs)
		for _, id := range c.IDs() {
			c.Restart(id)
			vtime.Elapse(10 * time.Second)
		}
		for _, id := range c.IDs() { // once a quorum runs the old program, it overrules the rest
			if c.Replica(id).Err() != nil {
				c.Restart(id)
			}
		}
	} else {
		c.repair()
	}
	c.wantHealed(0)
	for _, id := range c.IDs() {
		s.wantEvidence(c, id)
	}
}
