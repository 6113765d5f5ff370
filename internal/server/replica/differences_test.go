package replica

import (
	"bytes"
	"crypto/ed25519"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/transport"
)

// comparing is replica r1 of four, with two operators and a clock that the test moves.
type comparing struct {
	*comparison
	t         *testing.T
	now       time.Time
	log       bytes.Buffer
	operators reconfig.Operators
}

func seededKey(seed byte) ed25519.PublicKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize)).Public().(ed25519.PublicKey)
}

func newComparing(t *testing.T) *comparing {
	replicas, err := config.Layout(group.MustNew(1, 0), config.BasePort, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	for i := range replicas {
		replicas[i].PublicKey = seededKey(byte(i))
	}
	replicas[3].PeerAddress = "localhost:4"
	c := &comparing{t: t, now: time.Unix(1e9, 0),
		operators: reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{seededKey(8), seededKey(9)}}}
	cfg := &config.Config{Dir: t.TempDir(), Cluster: config.Cluster{Epoch: 1, F: 1, Replicas: replicas}}
	if err := os.WriteFile(filepath.Join(cfg.Dir, reconfig.OperatorsFile), c.operators.Encode(), 0o600); err != nil {
		t.Fatal(err)
	}
	c.comparison = newComparison(newOpening(Options{Log: slog.New(slog.NewTextHandler(&c.log, nil))}), cfg)
	return c
}

// hear delivers a report of a peer, some time after the last. It matches r1's files unless edit changes it.
func (c *comparing) hear(after time.Duration, id int, edit func(*membership.Report)) {
	operators := c.operators
	r := membership.Report{Config: c.digest, Operators: &operators, Addresses: slices.Clone(c.hashes),
		BuiltIn: c.opening.builtIn}
	edit(&r)
	c.now = c.now.Add(after)
	c.observe(c.now, membership.Peer{ID: id, Key: string(seededKey(byte(id - 1)))}, &r)
}

// expect checks that the only warning begins with want, and is logged; an empty want stands for no warning.
func (c *comparing) expect(want string) {
	c.t.Helper()
	all := c.opening.lacks.All()
	if want == "" && len(all) == 0 {
		return
	}
	if want == "" || len(all) != 1 || !strings.HasPrefix(all[0].Text, want) {
		c.t.Errorf("got warnings %v, want %q", all, want)
	}
	if !strings.Contains(c.log.String(), strings.ReplaceAll(want, `"`, `\"`)) {
		c.t.Errorf("%q is not logged", want)
	}
}

func sameFiles(*membership.Report)      {}
func otherAddress(r *membership.Report) { r.Addresses[3].Peers++ }

func TestAddressesAreCompared(t *testing.T) {
	t.Parallel()
	c := newComparing(t)
	c.hear(compareGap, 2, sameFiles)
	c.hear(compareGap, 2, func(r *membership.Report) { r.Addresses = r.Addresses[1:] })  // malformed
	c.hear(compareGap, 2, func(r *membership.Report) { otherAddress(r); r.Config[0]++ }) // another epoch
	c.hear(compareGap, 7, otherAddress)                                                  // no member
	c.expect("")
	c.hear(compareGap, 3, otherAddress)
	c.expect(`r3 has other addresses for peers of r4 (here "localhost:4"). Key rotation`)
	c.hear(0, 2, otherAddress)
	c.expect(`r2, r3 have other addresses for peers of r4 (here "localhost:4"). Key rotation`)
	c.hear(compareGap, 3, sameFiles)
	c.expect("r2 has other addresses")
	c.due(c.now, nil)
	c.expect("r2 has other addresses") // while it is down, too
	c.hear(0, 2, sameFiles)
	c.expect("")
	c.hear(compareGap, 2, otherAddress)
	newComparison(c.opening, c.cfg) // the next epoch
	c.expect("")
}

func TestOperatorsAreCompared(t *testing.T) {
	t.Parallel()
	for want, edit := range map[string]func(*membership.Report){
		"r2 has no readable operators.toml":           func(r *membership.Report) { r.Operators = nil },
		"r2 has another quorum of operators (here 1)": func(r *membership.Report) { r.Operators.Quorum = 2 },
		"r2 has other operator keys":                  func(r *membership.Report) { r.Operators.Keys = r.Operators.Keys[1:] },
	} {
		c := newComparing(t)
		c.hear(compareGap, 2, edit)
		c.hear(0, 2, edit)
		c.expect("") // the peer may be writing the file
		c.hear(compareGap, 2, edit)
		c.expect(want)
		c.hear(compareGap, 2, sameFiles)
		c.expect("")
	}
	c := newComparing(t)
	if err := os.Remove(filepath.Join(c.cfg.Dir, reconfig.OperatorsFile)); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		c.hear(compareGap, 2, func(r *membership.Report) { r.Operators = nil })
		c.hear(0, 3, sameFiles)
	}
	c.expect("r3 has operators, and this replica has no readable operators.toml")
}

// TestComparisonIsBounded counts the questions that a replica asks, and the log lines that a Byzantine peer can cause.
func TestComparisonIsBounded(t *testing.T) {
	t.Parallel()
	c := newComparing(t)
	links := []transport.Peer{{ID: 2, Connected: true}, {ID: 3, Connected: true}, {ID: 4}}
	asked := map[int]int{}
	for range time.Hour / lookEvery {
		for _, p := range c.due(c.now, links) {
			if asked[p.ID]++; p.ID == 2 { // r3 never answers
				c.hear(0, 2, sameFiles)
			}
		}
		c.now = c.now.Add(lookEvery)
	}
	if asked[2] != 180 || asked[3] < 180 || asked[3] > 190 || asked[4] != 0 {
		t.Errorf("questions in an hour, by peer: %v", asked)
	}
	c.hear(compareGap, 2, sameFiles)
	c.due(c.now, nil)
	if again := c.due(c.now, links[:1]); len(again) != 1 {
		t.Errorf("after r2 has reconnected, the replica asks %v", again)
	}

	for i := range 1000 {
		c.hear(compareGap/100, 2, func(r *membership.Report) { r.Addresses[i/100%4].Clients++ })
	}
	if lines := strings.Count(c.log.String(), "\n"); lines != 10 {
		t.Errorf("1000 reports cause %d log lines, want 10", lines)
	}
	c.hear(compareGap, 2, func(r *membership.Report) { clear(r.Addresses) })
	if text := c.opening.lacks.All()[0].Text; strings.Count(text, "(here") != 3 || !strings.Contains(text, "and 5 more") {
		t.Errorf("eight differences read: %s", text)
	}
}

// TestQuorumOfOneApplicationVotes: r1 of six replicas refuses to vote only if its kind of application has no quorum.
func TestQuorumOfOneApplicationVotes(t *testing.T) {
	t.Parallel()
	replicas, err := config.Layout(group.MustNew(1, 1), config.BasePort, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	cfg := &config.Config{Cluster: config.Cluster{F: 1, K: 1, Replicas: replicas}, Node: config.Node{ID: 1}}
	// For r2 to r6: e is embedded like r1, s is at the socket, and ? reports no kind. A capital letter is a peer that is
	// down.
	kinds := map[rune]delivery.Kind{'e': delivery.PlainEmbedded, 's': delivery.PlainProcess}
	for peers, refuses := range map[string]bool{
		"eeess": false, "eeeSs": false, "eeEEs": false, "eesss": true, "eessS": true, "eeEss": true, "ee?ss": true,
	} {
		c := newComparison(newOpening(Options{Log: slog.New(slog.DiscardHandler)}), cfg)
		c.conflicts = func(k delivery.Kind) bool { return k == delivery.PlainProcess }
		var links []transport.Peer
		for i, p := range peers {
			links = append(links, transport.Peer{ID: i + 2, Connected: !unicode.IsUpper(p)})
			c.peers[i+1].kind = kinds[unicode.ToLower(p)]
		}
		c.due(time.Now(), links)
		if err := c.checkApplications(); (err != nil) != refuses {
			t.Errorf("peers %s: got %v, want a refusal: %t", peers, err, refuses)
		}
	}
}

// TestBuiltInNeedsAQuorum: each case is a sequence of reports to a replica with the built-in application echo.
func TestBuiltInNeedsAQuorum(t *testing.T) {
	t.Parallel()
	same, other := membership.Report{BuiltIn: "echo"}, membership.Report{BuiltIn: notBuiltIn}
	type from = map[int]membership.Report
	for name, x := range map[string]struct {
		rounds []from
		want   error
	}{
		"no reports":          {nil, errUnconfirmed},
		"f+1 are equal":       {[]from{{2: same}}, errUnconfirmed},
		"one peer repeats":    {[]from{{2: same}, {2: same}}, errUnconfirmed},
		"a quorum":            {[]from{{2: same, 3: same}}, nil},
		"f contradict first":  {[]from{{4: other}, {2: same, 3: same}}, nil},
		"f change their word": {[]from{{2: same, 3: same}, {3: other}}, nil},
		"two against two":     {[]from{{2: same, 3: other, 4: {BuiltIn: "digest"}}}, errOutvoted},
		"edited later":        {[]from{{2: same, 3: same, 4: same}, {3: other, 4: other}}, errOutvoted},
		"corrected":           {[]from{{2: same, 3: other, 4: other}, {3: same}}, nil},
		"half corrected":      {[]from{{3: other, 4: other}, {3: same}}, errUnconfirmed},
		"peers name none":     {[]from{{2: same, 3: {}, 4: {}}}, errOutvoted},
	} {
		c := newComparing(t)
		c.opening.noteApplication(config.Config{Node: config.Local()}, builtInApplication{})
		for _, round := range x.rounds {
			for id, r := range round {
				c.hear(compareGap, id, func(to *membership.Report) { to.BuiltIn = r.BuiltIn })
			}
		}
		if _, err := c.opening.results.check(); err != x.want {
			t.Errorf("%s: %v, want %v", name, err, x.want)
		}
		newComparison(c.opening, c.cfg) // the next epoch
		if _, err := c.opening.results.check(); (err == nil) != (x.want == nil) {
			t.Errorf("%s, in the next epoch: %v", name, err)
		}
	}
}

type builtInApplication struct {
	app.Func
	datadir.BuiltIn
}
