package succession

import (
	"crypto/ed25519"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/outcomecheck"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

var (
	yearDays     = flag.Int("days", 9, "days of TestYear/events, each with a key rotation")
	yearRounds   = flag.Int("rounds", 1, "rounds of rejuvenation in TestYear/intruder")
	yearSeed     = flag.Uint64("seed", 1, "selects the events of TestYear")
	yearReplicas = flag.Int("replicas", 4, "size of the cluster in TestYear")
)

// eventPause is the virtual time between two events.
const eventPause = time.Second

// secureYear is the state of TestYear.
type secureYear struct {
	*deployment
	rng      *rand.Rand
	replayer outcomecheck.Replayer
	begun    time.Time
	rules    int
	guests   []ed25519.PrivateKey // keys that were added
	revoked  []ed25519.PrivateKey
	yearParties
}

// TestYear runs a secure cluster in which no party gets a new file, or any other help.
func TestYear(t *testing.T) {
	t.Run("events", testYearEvents)
	t.Run("intruder", testYearIntruder)
}

// testYearEvents runs the events of a year, seconds apart. `make year` runs 365 days; a shorter instance still has
// every kind of event.
func testYearEvents(t *testing.T) {
	y := &secureYear{rng: rand.New(rand.NewPCG(*yearSeed, 0)), rules: feature.SharedKeys.Since() - 1}
	deploy(t, *yearReplicas, func(c *config.Cluster) {
		if c.Rules = y.rules; *yearSeed%2 == 0 {
			c.Limits.Sessions = 256 // so that sessions expire
		}
	}, func(d *deployment) {
		y.deployment, y.begun = d, time.Now()
		y.replayer.AddClient(y.shared)
		y.startParties()
		y.audit()
		for day, events := range y.schedule(*yearDays) {
			y.event(yearEvent{"rotation", func() { y.rejuvenate(day) }})
			for _, e := range events {
				y.event(e)
			}
			if y.dailyVisits(day); day%30 == 29 {
				y.logProgress(day + 1)
			}
		}
		y.audit()
		y.replayAll()
		y.finalVisits()
		y.must(y.outcomes.Check())
		y.logProgress(*yearDays)
	})
}

type yearEvent struct {
	name string
	run  func()
}

// schedule returns the events of each day, besides the rotation.
func (y *secureYear) schedule(days int) [][]yearEvent {
	events := make([][]yearEvent, days)
	for _, kind := range []struct {
		yearEvent
		perYear, within int
	}{
		{yearEvent{"change of rules", y.raiseRules}, 1, days / 2},
		{yearEvent{"added key", y.addGuest}, 24, days},
		{yearEvent{"revoked key", y.revokeGuest}, 12, days},
		{yearEvent{"replacement", y.replace}, 8, days},
		{yearEvent{"lost disk", y.loseDisk}, 12, days},
		{yearEvent{"forced change", y.force}, 1, days},
		{yearEvent{"abandoned change", y.abandon}, 4, days},
		{yearEvent{"audit", y.audit}, 4, days},
	} {
		for range max(1, kind.perYear*days/365) {
			day := y.rng.IntN(max(1, kind.within))
			events[day] = append(events[day], kind.yearEvent)
		}
	}
	return events
}

// event runs an event while the long-lived parties submit updates.
func (y *secureYear) event(e yearEvent) {
	partyLogger("test").Info("EVENT: "+e.name, "epoch", y.epoch)
	defer func() {
		if y.calls.Wait(); y.t.Failed() {
			y.t.Fatalf("the last event was: %s, up to epoch %d; -logs prints the parties' logs", e.name, y.epoch)
		}
	}()
	y.startCalls()
	e.run()
	y.replayer.Replay(16)
	vtime.Elapse(eventPause)
}

// rejuvenate rotates the replicas' keys in turn. r1 is always Byzantine.
func (y *secureYear) rejuvenate(day int) {
	y.servers[0].replayer = &y.replayer
	y.rotate(y.servers[day%len(y.servers)])
}

func (y *secureYear) raiseRules() {
	y.rules++
	y.change(y.manager, manage.Change{Edits: config.Edits{Settings: []string{fmt.Sprint("rules=", y.rules)}}})
}

// addGuest admits a new key, or a revoked one, whose refused updates the Byzantine replica still has.
func (y *secureYear) addGuest() {
	key := client.NewKey()
	if len(y.revoked) > 0 && y.rng.IntN(2) == 0 {
		key, y.revoked = y.revoked[0], y.revoked[1:]
	}
	y.guests = append(y.guests, key)
	y.replayer.AddClient(key)
	public := [][32]byte{client.PublicKey(key)}
	y.change(y.manager, manage.Change{Edits: config.Edits{AddClients: public, AddReaders: public}})
	y.visit(y.readOnlyFile, key)
}

// revokeGuest revokes the key of a connected client.
func (y *secureYear) revokeGuest() {
	if len(y.guests) == 0 {
		y.addGuest()
	}
	key := y.guests[0]
	y.guests, y.revoked = y.guests[1:], append(y.revoked, key)
	conn := y.dial(y.writableFile, key)
	defer conn.Close()
	by, public := outcomecheck.Client("revoked client", conn, client.Urgent()), [][32]byte{client.PublicKey(key)}
	y.change(y.manager, manage.Change{Edits: config.Edits{RemoveClients: public, RemoveReaders: public}})
	if u := y.outcomes.Submit(y.context(), by, y.payload()); !errors.Is(u.Err, client.ErrNotAdmitted) {
		y.t.Fatalf("want ErrNotAdmitted for %v", u)
	}
}

// successor returns a new machine for an ID. Only the last ID gets new addresses, because a party needs a new file when
// at most f of the addresses that it knows are left.
func (y *secureYear) successor(id int) *deployedReplica {
	if id == len(y.servers) {
		return y.newMachine(config.Replica{ID: id})
	}
	return y.newMachine(y.servers[id-1].listed)
}

// replace replaces a replica. If the rules allow it, that replica rotates its key after the change was signed.
func (y *secureYear) replace() {
	id := 1 + y.rng.IntN(len(y.servers))
	s := y.successor(id)
	file, plan := y.sign(manage.Change{Absent: []int{id}, Edits: config.Edits{Replace: []config.Replica{s.listed}}})
	if feature.RebasedChanges.In(y.rules) {
		y.rotate(y.servers[id-1])
		vtime.Elapse(eventPause)
	}
	y.commit(file, plan, s)
}

// loseDisk restarts a replica from the files that were saved at its installation.
func (y *secureYear) loseDisk() {
	s := y.servers[y.rng.IntN(len(y.servers))]
	s.stop()
	s.database = nil
	y.install(s.dir, s.archive)
	y.epoch++
	y.start(s)
	y.settle()
}

// force replaces just enough lost replicas that the rest have no quorum.
func (y *secureYear) force() {
	y.calls.Wait()
	vtime.Elapse(eventPause) // the survivors have every acknowledged update
	size, err := y.load(y.servers[0]).Cluster.Group()
	y.must(err)
	change := manage.Change{Survivors: true}
	var added []*deployedReplica
	for _, lost := range y.servers[size.Quorum()-1:] {
		lost.stop()
		s := y.successor(lost.listed.ID)
		added, change.Replace = append(added, s), append(change.Replace, s.listed)
	}
	y.startCalls()
	file, plan := y.sign(change)
	y.commit(file, plan, added...)
}

// abandon signs a change that is never submitted. The Byzantine replica claims that it began an epoch, also after
// another change has begun the epoch with that number.
func (y *secureYear) abandon() {
	s := y.servers[0]
	own := y.load(s)
	change := manage.Change{Edits: config.Edits{Settings: []string{"f=0", "k=1"}}}
	for id := 4; id <= len(y.servers); id++ {
		change.Remove = append(change.Remove, id)
	}
	file, _ := y.sign(change)
	d, err := clusterdir.ReadChange(file)
	y.must(err)
	claim := &falseClaim{by: []standIn{{listed: s.listed, key: own.Key}}}
	claim.add(own.Cluster, d)
	s.stop()
	stop := y.serveClaim(claim)
	y.visit(y.readOnlyFile, y.shared)
	y.visit(y.writableFile, y.shared)
	reader := [][32]byte{client.PublicKey(client.NewKey())}
	y.change(y.managerWith(y.first), manage.Change{Absent: []int{1}, Edits: config.Edits{AddReaders: reader}})
	y.visit(y.writableFile, y.shared)
	stop()
	y.rotate(s)
}

// replayAll admits the revoked keys again, and has the Byzantine replica replay the whole year.
func (y *secureYear) replayAll() {
	var edits config.Edits
	for _, key := range append(y.revoked, client.NewKey()) {
		edits.AddClients = append(edits.AddClients, client.PublicKey(key))
	}
	y.change(y.manager, manage.Change{Edits: edits})
	vtime.Elapse(eventPause)
	y.rejuvenate(0)
	before, _ := y.replayer.Progress()
	y.replayer.Replay(math.MaxInt)
	wait.Until(y.t, "all updates are replayed", func() bool {
		replayed, done := y.replayer.Progress()
		return done && replayed > before
	})
	vtime.Elapse(eventPause)
}

// logProgress shows the costs so far, which should grow linearly.
func (y *secureYear) logProgress(day int) {
	var usage syscall.Rusage
	y.must(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	replayed, _ := y.replayer.Progress()
	y.t.Logf("day %d, epoch %d: %v of virtual time, %d CPU-seconds; slowest visit %v; %d replayed; %v", day, y.epoch,
		time.Since(y.begun).Round(time.Second), usage.Utime.Sec+usage.Stime.Sec, y.slowest.Round(time.Millisecond),
		replayed, y.outcomes)
	y.slowest = 0
}
