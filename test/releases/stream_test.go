package releases

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
)

// update is one that was acknowledged, as the program client prints it.
type update struct {
	Ordinal uint64 `json:"ordinal"`
	Index   uint32 `json:"index"`
	Payload string `json:"payload"`
	Value   []byte `json:"value"`
	At      int64  `json:"at"`
}

// submitter runs the program client, which prints a line for each acknowledged update.
type submitter struct {
	*proctest.Process
	t *testing.T
}

// client begins to submit, with a program of a release. It uses the cluster's client.key, or else a new key.
func (c *replicas) client(r *release, atOnce, bytes int) *submitter {
	c.t.Helper()
	today.need(c.t) // before there is load
	args := []string{r.program(c.t, "client"), filepath.Join(c.Dir, config.ClusterFile), fmt.Sprint(atOnce),
		fmt.Sprint(bytes)}
	if c.hasClientKey() {
		args = append(args, c.ClientKey())
	}
	return &submitter{spawn(c.t, args...), c.t}
}

func (c *replicas) hasClientKey() bool {
	_, err := os.Stat(c.ClientKey())
	return err == nil
}

// submitJSON runs prime submit --json at a replica, or as the listed client if the cluster has one.
func (c *replicas) submitJSON(id int, args ...string) string {
	c.t.Helper()
	command := []string{"submit", "--json", "--timeout", patience.String(), "--dir", c.DirOf(id)}
	if c.hasClientKey() { // the replicas may not submit
		command[len(command)-1] = cmp.Or(c.manager, c.DirOf(id))
		command = append(command, "--key", c.ClientKey())
	}
	return today.prime(c.t, append(command, args...)...)
}

// more waits until so many more updates were acknowledged.
func (p *submitter) more(count int) {
	p.t.Helper()
	count += len(p.Lines())
	p.WaitLines(fmt.Sprint(count, " acknowledged updates"), func(lines []string) bool { return len(lines) >= count })
}

// end lets a client end, and returns what was acknowledged.
func (p *submitter) end() []update {
	p.t.Helper()
	_ = p.Stdin.Close()
	if code := p.WaitExit(); code != 0 {
		p.t.Fatalf("a client ended with exit code %d", code)
	}
	return p.updates()
}

// updates is what was acknowledged so far.
func (p *submitter) updates() []update { return parsed[update](p.t, p.Lines()) }

// parsed reads lines of JSON; others are what a program says to people.
func parsed[T any](t *testing.T, lines []string) (all []T) {
	t.Helper()
	for _, line := range lines {
		if !strings.HasPrefix(line, "{") {
			continue
		}
		all = append(all, proctest.Decode[T](t, line))
	}
	return all
}

// longestGap is the longest time between two acknowledged updates.
func longestGap(all []update) (longest time.Duration) {
	for i := 1; i < len(all); i++ {
		longest = max(longest, time.Duration(all[i].At-all[i-1].At)*time.Microsecond)
	}
	return longest
}

// watched is a line of prime watch --json.
type watched struct {
	Epoch   uint32 `json:"epoch"`
	Ordinal uint64 `json:"ordinal"`
	Index   uint32 `json:"index"`
	Total   uint32 `json:"total"`
	Origin  int    `json:"origin"`
	Client  string `json:"client"`
	Seq     uint64 `json:"seq"`
	Time    int64  `json:"time"`
	Payload []byte `json:"payload"`
}

func (w *watched) record(t *testing.T) app.Record {
	t.Helper()
	r := app.Record{Epoch: w.Epoch, Ordinal: w.Ordinal, Index: w.Index, Total: w.Total, Origin: w.Origin, Seq: w.Seq,
		Time: w.Time, Payload: w.Payload}
	if n, err := hex.Decode(r.Client[:], []byte(w.Client)); err != nil || n != len(r.Client) {
		t.Fatalf("client %q: %v", w.Client, err)
	}
	return r
}

// check demands that ordering goes on, that everything that was acknowledged is in its place, and that every replica
// has the same stream.
func (c *replicas) check(acknowledged []update) {
	c.t.Helper()
	all := map[app.Position]update{}
	for _, u := range acknowledged {
		all[app.Position{Ordinal: u.Ordinal, Index: u.Index}] = u
	}
	if len(all) != len(acknowledged) || len(all) == 0 {
		c.t.Fatalf("%d updates were acknowledged, in %d places", len(acknowledged), len(all))
	}
	ids := slices.Sorted(maps.Keys(c.Procs))
	last := proctest.Decode[update](c.t, c.submitJSON(ids[0], fmt.Sprint("the last one, after ", len(all))))
	states, newest := map[int]status{}, uint64(0)
	for _, id := range ids {
		c.reach(id, last.Ordinal)
		states[id] = c.status(id)
		newest = max(newest, states[id].Ordinal)
	}
	digests := c.follow(newest, all)
	for id, s := range states {
		if d := digests[s.Ordinal]; s.Digest != d.Digest || s.Delivered != d.Delivered {
			c.t.Errorf("r%d has another stream than the others: %+v, not %+v", id, s, d)
		}
		if len(s.Blacklist) > 0 {
			c.t.Errorf("r%d has convicted %v", id, s.Blacklist)
		}
	}
}

// follow goes through the stream up to an ordinal, and returns what it is at each one. It looks for updates that were
// acknowledged.
func (c *replicas) follow(newest uint64, acknowledged map[app.Position]update) map[uint64]status {
	c.t.Helper()
	records := c.records(newest)
	digests, lost := map[uint64]status{}, len(acknowledged)
	type number struct {
		client [32]byte
		seq    uint64
	}
	executed := map[number]app.Position{}
	var chain app.Chain
	if _, err := hex.Decode(chain.Sum[:], []byte(c.since.Digest)); err != nil {
		c.t.Fatal(err)
	}
	next := app.Position{Ordinal: c.since.Ordinal + 1, Index: 1}
	for count := c.since.Delivered + 1; next.Ordinal <= newest; count++ {
		r, ok := records[next]
		if !ok {
			c.t.Fatalf("nobody has the record %+v", next)
		}
		chain.Add(r)
		n := number{r.Client, r.Seq}
		if before, twice := executed[n]; twice && r.Update() {
			c.t.Fatalf("%.20q was executed twice, at %+v and %+v", r.Payload, before, next)
		}
		executed[n] = next
		if u, ok := acknowledged[next]; ok {
			value, known := map[string]string{
				"digest": string(chain.Sum[:]),
				"echo":   u.Payload,
				"socket": "1", // the applications count equal words
			}[c.kind]
			if u.Payload != string(r.Payload) || known && value != string(u.Value) {
				c.t.Fatalf("%.20q was acknowledged at %+v with result %.32q, and there is %.20q with %.32q", u.Payload, next,
					u.Value, r.Payload, value)
			}
			lost--
		}
		if next.Index++; next.Index > r.Total {
			digests[next.Ordinal] = status{Epoch: r.Epoch, Digest: hex.EncodeToString(chain.Sum[:]), Delivered: count}
			next = app.Position{Ordinal: next.Ordinal + 1, Index: 1}
		}
	}
	if lost > 0 {
		c.t.Errorf("%d of %d acknowledged updates are lost", lost, len(acknowledged))
	}
	return digests
}

// records puts together what the watchers have seen, once the newest of them has seen an ordinal.
func (c *replicas) records(newest uint64) map[app.Position]app.Record {
	c.t.Helper()
	c.watchers[len(c.watchers)-1].WaitLines(fmt.Sprint("ordinal ", newest), func(lines []string) bool {
		for _, line := range slices.Backward(lines) { // log lines may follow the last record
			if last := parsed[watched](c.t, []string{line}); len(last) > 0 {
				return last[0].Ordinal >= newest && last[0].Index == last[0].Total
			}
		}
		return false
	})
	records := map[app.Position]app.Record{}
	for _, p := range c.watchers {
		for _, w := range parsed[watched](c.t, p.Lines()) {
			r := w.record(c.t)
			other, seen := records[r.Position()]
			if seen && !bytes.Equal(other.AppendCanonical(nil), r.AppendCanonical(nil)) {
				c.t.Fatalf("two streams: %+v and %+v", other, r)
			}
			records[r.Position()] = r
		}
	}
	return records
}
