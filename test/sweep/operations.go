package sweep

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

// operation is a procedure that a fault interrupts. Its run function prepares the cluster, arms the injector, and
// starts the procedure.
type operation struct {
	name    string
	run     func(*cluster)
	targets []string  // replicas at whose file operations faults occur, besides the follower; m1 is the first leader
	down    string    // the replica that is down in scopeDown; empty: the operation lacks that scope
	ways    []app.Way // of the applications that support it; nil: all

	// losesState says that the first target has no state. Damage at another replica would exceed f.
	losesState    bool
	keepsDatabase bool // no replica falls so far behind that its database needs a snapshot
	checkpoints   bool // every eight ordinals
	padding       int  // see Ledger
	rules         int  // 0: those of a new cluster
	replays       bool // one replica is Byzantine, and replays updates
	size          int  // the number of replicas, if it is not four
	onRequest     bool // it runs only if Options.Operation names it

	recovery     bool // it belongs to the recovery matrix or the swarm, whose statuses are watched throughout
	noFollower   bool
	versioned    bool // the applications are app.Versioned
	keepsHistory bool // replicas keep the default history for an application without snapshots
	queueBytes   int  // of records that wait for an application; 0: the default
}

func (o *operation) group() group.Group {
	g, _ := group.ForSize(max(o.size, 4)) // the sizes below are valid
	return g
}

var (
	m4AndLeader = []string{"m4", "m1"}
	withState   = []app.Way{app.EnginesWay, app.OwnWay}
)

var operations = []*operation{
	{name: "reconfigure", run: reconfigure, targets: m4AndLeader, down: "m3"},
	{name: "restart", run: restart, targets: m4AndLeader, down: "m3", keepsDatabase: true, checkpoints: true},
	{name: "load", run: load, targets: m4AndLeader, down: "m3", checkpoints: true},
	{name: "rotate", run: rotate, targets: m4AndLeader, down: "m3", losesState: true},
	{name: "first-start", run: firstStart, targets: m4AndLeader, down: "m3", keepsDatabase: true},
	{name: "transfer", run: transfer, targets: m4AndLeader, down: "m3", checkpoints: true, padding: 10 << 10,
		ways: withState},
	{name: "replace", run: replace, targets: []string{"m8", "m1"}, down: "m3", losesState: true},
	{name: "restore", run: restore, targets: []string{"m8", "m5"}, down: "m7", losesState: true,
		ways: []app.Way{app.EnginesWay}},
	{name: "force", run: force, targets: []string{"m8", "m1"}, down: "m7", losesState: true, ways: withState},
	{name: "repair", run: repair, targets: []string{"m2", "m4", "m1"}, ways: []app.Way{app.EnginesWay}},
	{name: "migrate", run: migrate, targets: m4AndLeader, down: "m3", rules: 6, checkpoints: true},
	{name: "missed-epochs", run: missedEpochs, targets: m4AndLeader[:1], down: "m3"},
	{name: "lost-disk", run: lostDisk, targets: m4AndLeader[:1], down: "m3", losesState: true},
	{name: "old-copy", run: oldCopy, targets: m4AndLeader[:1], down: "m3", losesState: true},
	{name: "callers", run: provokeOutcomes, targets: m4AndLeader, down: "m3", replays: true},
	{name: "callers-6", run: provokeOutcomes, targets: m4AndLeader, down: "m3", replays: true, size: 6, onRequest: true},
	{name: "callers-7", run: provokeOutcomes, targets: m4AndLeader, down: "m3", replays: true, size: 7, onRequest: true},
	{name: "sizes", run: varySizes, targets: m4AndLeader[:1], down: "m3", onRequest: true},
}

func findOperation(name string) *operation {
	if i := slices.IndexFunc(operations, func(o *operation) bool { return o.name == name }); i >= 0 {
		return operations[i]
	}
	return cmp.Or(matrixOperation(name), swarmOperation(name))
}

func (o *operation) supports(a Application) bool {
	return o.ways == nil || slices.Contains(o.ways, a.Way)
}

// keyArchive lists the files of a replica that the manual tells operators to back up.
var keyArchive = []string{config.ClusterFile, config.NodeFile, config.KeyFile, "operators.toml"}

func firstStart(c *cluster) {
	c.injector.arm()
	startAll(c.members...)
	c.load(2)
}

// restart stops the targets gracefully and starts them again. The variants cover the first epoch and a later one, with
// and without a checkpoint.
func restart(c *cluster) {
	c.boot()
	if v := c.scenario.Variant; v == variantLogDisk || v == variantNames {
		c.change()
		c.settle("in the second epoch")
	}
	if v := c.scenario.Variant; v == variantLogDisk || v == variantSecure {
		c.advance(18)
	}
	c.injector.arm()
	restarted := append([]*machine{c.machine("m1"), c.machine("m4")}, c.followers()...)
	stopAll(restarted...)
	startAll(restarted...)
	c.load(2)
}

// migrate starts all replicas from directories in the format of release 4: JSON files have no checksums, and
// the records of an application without snapshots are only in the log.
func migrate(c *cluster) {
	c.boot()
	if v := c.scenario.Variant; v == variantLogDisk || v == variantNames {
		c.change()
		c.settle("in the second epoch")
	}
	stopAll(c.members...)
	for _, m := range c.replicas() {
		m.boot(nil)
		old := tree{}
		for name, content := range c.readTree(m.dir) {
			if strings.HasPrefix(name, "history-") {
				c.must(vfs.Remove(m.path(name)))
			}
			var fields map[string]json.RawMessage
			if json.Unmarshal(content, &fields) == nil && fields["crc32c"] != nil {
				delete(fields, "crc32c")
				old[name], _ = json.Marshal(fields) // it was just parsed
			}
		}
		if m.write(old); len(old) == 0 {
			c.fatalf("%s has no file to migrate", m.name)
		}
	}
	firstStart(c)
	if c.application.Way == app.NoWay {
		c.traffic.Wait()
		c.loadUntilTruncation()
	}
}

func load(c *cluster) {
	c.boot()
	c.injector.arm()
	c.loadUntilTruncation()
	c.injector.finish()
	c.checkCheckpoints()
}

func reconfigure(c *cluster) {
	c.boot()
	if c.scenario.Variant == variantLogDisk { // the logs of later epochs are placed and removed differently
		c.change()
		c.settle("in the second epoch")
	}
	c.injector.arm()
	c.load(4)
	c.change(c.absent()...)
}

func missedEpochs(c *cluster) {
	c.boot()
	late := append([]*machine{c.machine("m4")}, c.followers()...)
	stopAll(late...)
	for range 2 {
		c.change(4)
		c.advance(1)
	}
	c.injector.arm()
	startAll(late...)
	c.load(1)
}

// transfer starts a replica and a follower that have missed more ordinals than their peers keep.
func transfer(c *cluster) {
	c.boot()
	late := append([]*machine{c.machine("m4")}, c.followers()...)
	stopAll(late...)
	c.advance(34)
	time.Sleep(1500 * time.Millisecond) // the peers discard the messages that they have queued
	c.injector.arm()
	startAll(late...)
	c.load(1)
}

func rotate(c *cluster) {
	c.boot()
	m := c.machine("m4")
	m.stop()
	m.command = m.forget
	c.startForRotation(m)
}

// forget is prime recover.
func (m *machine) forget() error {
	cfg, err := prime.LoadConfig(m.dir)
	if err != nil {
		return err
	}
	return prime.Forget(cfg, "the sweep rotates the key")
}

// recoverApplication is prime recover --application.
func (m *machine) recoverApplication() error {
	cfg, err := prime.LoadConfig(m.dir)
	if err != nil {
		return err
	}
	dir, err := datadir.Open(cfg.Dir)
	if err != nil {
		return err
	}
	return errors.Join(dir.CondemnApplication(cfg), dir.Close())
}

func lostDisk(c *cluster) {
	m := c.machine("m4")
	archive := c.readTree(m.dir)
	maps.DeleteFunc(archive, func(name string, _ []byte) bool { return !slices.Contains(keyArchive, name) })
	c.boot()
	m.stop()
	m.install(archive)
	c.startForRotation(m)
}

// oldCopy starts a replica from a copy of its directory that lacks its last messages. A copy that overwrites the
// files looks intact, and only the peers' answers reveal it, so that is done only if the fault spares them.
func oldCopy(c *cluster) {
	c.boot()
	m := c.machine("m4")
	old := c.readTree(m.dir)
	c.must(c.submitAt(m))
	time.Sleep(time.Second) // its peers receive its next summary
	c.settle("after the copy")
	m.stop()
	if s := c.scenario; s.Scope == scopeOne && (s.Variant == variantTLS || s.Variant == variantLogDisk) {
		m.boot(nil)
		m.write(old)
	} else {
		m.install(old)
	}
	c.startForRotation(m)
}

func (c *cluster) startForRotation(m *machine) {
	c.epoch++
	c.injector.arm()
	m.start()
	c.load(2)
}

func replace(c *cluster) {
	c.boot()
	old, added := c.machine("m4"), c.machine("m8")
	next := c.prepare(manage.Change{Edits: c.replaceWith(added), Absent: c.absent()}).Next
	added.install(c.join(added, next))
	c.injector.arm()
	added.start()
	c.load(2)
	c.commit()
	c.settle("after the replacement")
	old.stop()
}

// force replaces two replicas that are lost for good. A survivor that crashes can forget the last ordinals.
func force(c *cluster) {
	c.boot()
	stopAll(c.machines[2:4]...)
	added := c.machines[6:8]
	edits := c.replaceWith(added...)
	c.injector.arm()
	plan := c.prepareForced(manage.Change{Edits: edits})
	for _, m := range added {
		m.fs.SetHook(nil) // copying the files is not part of the product
		m.install(c.join(m, plan.Next))
		m.hook()
	}
	c.commit()
	startAll(added...)
	c.load(2)
}

// prepareForced is prepare for a forced reconfiguration that keeps the number of replicas.
func (c *cluster) prepareForced(change manage.Change) manage.Plan {
	if c.scenario.Fault == noFault {
		return c.prepareForcedKeeping(change, math.MaxUint64)
	}
	return c.prepareForcedKeeping(change, 0)
}

// prepareForcedKeeping is prepareForced for a change that must keep the updates up to an ordinal.
func (c *cluster) prepareForcedKeeping(change manage.Change, ordinal uint64) manage.Plan {
	c.manager.Confirm = func(string, manage.Plan) error { return nil }
	change.Survivors = true
	plan := c.prepare(change)
	loss := plan.Survivors
	c.outcomes.Rollback(plan.Next.Epoch, loss.Ordinal)
	if loss.GivenUpTo > loss.Ordinal {
		c.ordinalsDiscarded.Store(true)
	}
	for _, e := range c.history.discard(plan.Next.Epoch, loss.Ordinal) {
		if e.Ordinal <= ordinal || e.Ordinal > max(loss.GivenUpTo, loss.UnknownTo) && !loss.UnknownMore {
			c.fatalf("the forced reconfiguration discards %+v without need or warning: %+v", e, loss)
		}
	}
	return plan
}

// restore starts a new cluster from a backup. m8 is not given the file, and fetches the state.
func restore(c *cluster) {
	c.boot()
	file, signed := filepath.Join(operatorRoot, c.name("backup")), filepath.Join(operatorRoot, c.name("restore"))
	ctx, trust := context.Background(), c.manager.Dir
	c.manager.Timeout = time.Minute
	_, err := c.manager.Backup(ctx, file, manage.BackupOptions{Key: c.clientKey})
	c.must(err)
	stopAll(c.members...)
	c.create(c.machines[4:8])
	restored, err := c.manager.Restore(ctx, file, manage.RestoreOptions{Trust: trust, Signed: signed}, c.operatorKey)
	c.must(err)
	c.distribute(restored.Next)
	c.machine(followerName).appDisk.Clear() // a database belongs to one cluster
	for i, file := range []string{file, file, file, ""} {
		m := c.members[i]
		m.command = func() error {
			_, err := manage.Cluster{Dir: m.dir}.Restore(ctx, file, manage.RestoreOptions{Signed: signed})
			return err
		}
	}
	firstStart(c)
}

// boot starts the cluster, and has m4 and m1 sign updates of their own.
func (c *cluster) boot() {
	startAll(c.members...)
	c.settle("at the first start")
	c.must(c.submitAt(c.members[3]))
	c.advance(1)
	c.settle("after the first updates")
}

// advance orders a number of ordinals.
func (c *cluster) advance(ordinals int) {
	for range ordinals {
		c.must(c.submitAt(c.members[0]))
	}
}

// absent returns the ID of the replica that is down, if any.
func (c *cluster) absent() []int {
	if c.scenario.Scope == scopeDown {
		return []int{c.machine(c.operation.down).id}
	}
	return nil
}

// change changes a setting.
func (c *cluster) change(absent ...int) {
	edits := config.Edits{Settings: []string{fmt.Sprint("limits.sessions=", 70001+c.epoch)}}
	c.reconfigure(manage.Change{Edits: edits, Absent: absent})
}

// reconfigure makes a change. Like an operator, it repeats a command that fails.
func (c *cluster) reconfigure(change manage.Change) {
	c.epoch++
	change.Edits = c.raising(change.Edits)
	c.operate("the reconfiguration", func(ctx context.Context) error {
		_, err := c.manager.Reconfigure(ctx, change, c.operatorKey)
		return err
	})
}

const changeFile = operatorRoot + "/change.json"

// prepare signs a change for commit.
func (c *cluster) prepare(change manage.Change) (plan manage.Plan) {
	c.epoch++
	change.Out, change.Edits = changeFile, c.raising(change.Edits)
	c.operate("planning the reconfiguration", func(ctx context.Context) error {
		result, err := c.manager.Reconfigure(ctx, change, c.operatorKey)
		if err == nil {
			plan = result.Plan
		} else if change.Survivors {
			c.followAdvice(&change, err)
		}
		return err
	})
	return plan
}

// followAdvice applies the remedies with which a forced reconfiguration asks the operator to accept a loss.
func (c *cluster) followAdvice(change *manage.Change, err error) {
	for line := range strings.Lines(err.Error()) {
		if strings.HasPrefix(line, "--from") { // the survivors' states differ
			change.From = cmp.Or(change.From, 1)
		}
		for _, m := range c.replicas() {
			if strings.HasPrefix(line, fmt.Sprintf("--absent: r%d lost part or all of the write-ahead log", m.id)) {
				c.exchangeSurvivor(change, m)
			}
			if strings.HasPrefix(line, fmt.Sprint("r", m.id)) && strings.Contains(line, "move the database aside") {
				m.stop()
				m.appDisk.Clear()
				m.start()
			}
		}
	}
}

// commit submits the prepared change.
func (c *cluster) commit() {
	c.operate("the reconfiguration", func(ctx context.Context) error {
		_, err := c.manager.Submit(ctx, changeFile)
		return err
	})
}

func (c *cluster) operate(what string, command func(context.Context) error) {
	c.retry(what, func(ctx context.Context) error {
		err := command(ctx)
		c.log.Info("SWEEP: "+what, "error", err)
		if err != nil {
			time.Sleep(2 * restartDelay)
		}
		return err
	})
}

// replaceWith creates keys for new machines, and makes them members in place of those with the same IDs.
func (c *cluster) replaceWith(added ...*machine) (edits config.Edits) {
	for _, m := range added {
		r, _, err := config.Keygen(filepath.Join(operatorRoot, c.name(m.name)), m.replica())
		c.must(err)
		c.members[m.id-1].removed.Store(true)
		edits.Replace, c.members[m.id-1] = append(edits.Replace, r), m
	}
	return edits
}

// join returns the files with which a machine from replaceWith starts.
func (c *cluster) join(m *machine, next config.Cluster) tree {
	dir := filepath.Join(operatorRoot, c.name(m.name))
	_, err := config.JoinRunning(dir, next, c.node)
	c.must(errors.Join(err, manage.InstallOperators(dir, c.operators())))
	defer func() { c.must(vfs.RemoveAll(dir)) }()
	return c.readTree(dir)
}
