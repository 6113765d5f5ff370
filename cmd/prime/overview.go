package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/forgery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/control"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/build"
	"github.com/primebft/prime/internal/sys/choice"
	"github.com/primebft/prime/internal/sys/figures"
	"github.com/primebft/prime/internal/sys/lastrun"
)

// overview is all replicas of a cluster, as far as this machine can know how they are.
type overview struct {
	Cluster   string     `json:"cluster"` // its name
	Epoch     uint32     `json:"epoch"`   // the newest that is known
	Answering int        `json:"answering"`
	Quorum    int        `json:"quorum"`   // replicas that are needed for anything to be ordered
	MayFail   int        `json:"may_fail"` // further replicas; -1 if too few are available for a quorum
	Replicas  []standing `json:"replicas"`

	Warning forgery.Warning `json:"warning,omitzero"` // about the settings; known even if no replica reports it

	members int
	config  config.Cluster // of the replicas that were asked
}

// What the state of a replica is called that does not say it.
const (
	stateStopped = "stopped" // nobody runs it in its folder, and nobody answers at its address
	stateAway    = "away"    // it has no folder here, or one that cannot be asked, and nobody answers at its address
)

// standing is how one replica is.
type standing struct {
	Replica   int             `json:"replica"`           // 0: it is no member of the newest configuration
	Dir       string          `json:"dir,omitempty"`     // its folder, if that is here
	Answers   bool            `json:"answers"`           //
	State     string          `json:"state"`             // as it says; stopped or away if it does not answer
	Why       string          `json:"why,omitempty"`     // why it stopped, or cannot be asked
	Version   string          `json:"version"`           // of its program
	Epoch     uint32          `json:"epoch"`             //
	View      uint64          `json:"view,omitempty"`    // known if it was asked in its folder, as what follows Behind is
	Leader    int             `json:"leader"`            //
	Ordinal   uint64          `json:"ordinal"`           // last one that it has executed
	Behind    uint64          `json:"behind"`            // ordinals, beyond those that are always under way
	Connected int             `json:"connected"`         // replicas, itself included
	PerS      *float64        `json:"per_s,omitempty"`   // updates executed a second, of all replicas' clients
	MeanMS    *float64        `json:"mean_ms,omitempty"` // what own clients' updates take
	CallMS    *float64        `json:"call_ms,omitempty"` // the same, including the wait for admission
	Troubles  []prime.Trouble `json:"troubles"`          // what it lacks of the machine around it; never nil
	Status    json.RawMessage `json:"status,omitempty"`  // everything that it says in its folder

	Health monitor.Condition `json:"health,omitempty"` // empty if it does not respond

	database *monitor.Database // may be nil; a replica on another machine does not report Bytes
	target   uint64            // the ordinal that its peers are known to have executed; 0 on another machine

	otherKey bool     // another key answers at its address
	notes    []string // what else is wrong, for people

	digest   [32]byte // of the configuration that it runs; zero if that is not known
	mismatch string   // why that configuration is not the operator's; empty if it is, or may be an earlier one
	absent   bool     // it is stopped, and has missed a forced reconfiguration

	votes *prime.CheckpointVotes // unlike Troubles, also known for a replica on another machine; may be nil
}

// place is where a replica can be asked.
type place struct {
	member config.Replica // ID 0: it is none of the newest configuration
	dir    string         // empty: its folder is elsewhere
	fault  error          // of that folder
	own    config.Cluster // in that folder
}

// isCluster reports whether a folder is that of a cluster, and not of a replica.
func isCluster(dir string) bool {
	if _, err := os.Stat(filepath.Join(dir, config.NodeFile)); err == nil {
		return false
	}
	_, err := os.Stat(clusterdir.File(dir))
	return err == nil || len(clusterdir.Members(dir)) > 0
}

// newestCopy returns the newest configuration in a cluster directory. The replicas' own copies follow changes; the one
// beside them does not.
func newestCopy(dir string) (newest config.Cluster, err error) {
	newest, err = config.LoadCluster(clusterdir.File(dir))
	for _, folder := range clusterdir.Members(dir) {
		own, failed := config.LoadCluster(filepath.Join(folder, config.ClusterFile))
		if failed == nil && (err != nil || own.ID == newest.ID && own.Epoch > newest.Epoch) {
			newest, err = own, nil
		}
	}
	return newest, err
}

// places returns where each replica can be asked.
func places(dir string, newest config.Cluster) (all []place) {
	for _, folder := range clusterdir.Members(dir) {
		p := place{dir: folder}
		cfg, failed := config.Load(folder)
		if p.fault = failed; failed == nil {
			p.own = cfg.Cluster
			self, _ := cfg.Cluster.Replica(cfg.Node.ID)
			i := slices.IndexFunc(newest.Replicas, func(r config.Replica) bool {
				return slices.Equal(r.Permanent(), self.Permanent())
			})
			if i >= 0 {
				p.member = newest.Replicas[i]
			}
		} else { // the name of its folder is the best that there is
			p.member, _ = newest.Replica(folderNumber(folder))
		}
		all = append(all, p)
	}
	for _, r := range newest.Replicas {
		if !slices.ContainsFunc(all, func(p place) bool { return p.member.ID == r.ID }) {
			all = append(all, place{member: r})
		}
	}
	slices.SortStableFunc(all, func(a, b place) int { return a.order() - b.order() })
	return all
}

// folderNumber is N of a folder rN.
func folderNumber(folder string) (n int) {
	_, _ = fmt.Sscanf(filepath.Base(folder), "r%d", &n)
	return n
}

// order puts members first, by id.
func (p *place) order() int {
	if p.member.ID == 0 {
		return 1000 + folderNumber(p.dir)
	}
	return p.member.ID
}

// look asks all replicas of a cluster's folder at once how they are, and waits so long for each.
func look(ctx context.Context, dir string, limit time.Duration) (*overview, error) {
	return new(overview).refresh(ctx, dir, limit)
}

// refresh is look, and starts from the configuration of o if that is newer than the directory's.
func (o *overview) refresh(ctx context.Context, dir string, limit time.Duration) (*overview, error) {
	cluster, err := newestCopy(dir)
	if err != nil {
		return nil, err
	}
	if o.config.ID == cluster.ID && o.config.Epoch > cluster.Epoch {
		cluster = o.config
	}
	book := addressbook.Load(clusterdir.File(dir))
	if book != nil && book.Epoch() < cluster.Epoch {
		book.Enter(cluster, false)
	}
	ctx = addressbook.With(ctx, book)
	o, err = lookAt(ctx, dir, cluster, limit)
	if err != nil || o.Epoch == cluster.Epoch && !slices.ContainsFunc(o.Replicas, standing.differs) {
		return o, err
	}
	search := succession.Search{Dialer: operator.Dialer{}, Anchor: cluster, DialTimeout: limit, Pending: true, Book: book}
	if own, operators, err := clusterdir.Load(clusterdir.File(dir)); err == nil && own.Epoch == cluster.Epoch {
		search.Operators = operators
	}
	current, _ := search.Find(ctx) // after a failure, the table has the remedy
	if current.Digest() != cluster.Digest() {
		return lookAt(ctx, dir, current, limit)
	}
	return o, nil
}

// differs reports whether the replica's answer does not fit the operator's configuration.
func (s standing) differs() bool { return s.otherKey || s.mismatch != "" }

// compare notes whether a member runs another configuration than the operator's. The digest covers the cluster's ID.
func (s *standing) compare(cluster config.Cluster) {
	switch {
	case !s.Answers || s.Replica == 0:
	case s.Epoch > cluster.Epoch:
		s.mismatch = fmt.Sprintf("reports epoch %d, which cannot be verified from %s", s.Epoch, config.ClusterFile)
	case s.Epoch == cluster.Epoch && s.digest != [32]byte{} && s.digest != cluster.Digest():
		s.mismatch = "has another cluster ID or other settings than " + config.ClusterFile
	}
}

// lastForcedEpoch returns the last epoch that a forced reconfiguration began, as far as this machine knows, or 0.
func lastForcedEpoch(dir string, cluster config.Cluster) (epoch uint32) {
	if cluster.Survivors != [32]byte{} {
		return cluster.Epoch
	}
	for _, folder := range clusterdir.Members(dir) {
		chain, err := reconfig.OpenChain(folder)
		if err != nil {
			continue // prime config check reports it
		}
		for _, d := range chain.After(epoch) {
			if d.Change.Survivors != nil {
				epoch = d.Change.Epoch
			}
		}
	}
	return epoch
}

// lookAt asks the replicas of one configuration.
func lookAt(ctx context.Context, dir string, cluster config.Cluster, limit time.Duration) (*overview, error) {
	all := places(dir, cluster)
	sizes, err := cluster.Group()
	if err != nil {
		return nil, err
	}
	o := &overview{Cluster: cluster.Name, Epoch: cluster.Epoch, Quorum: sizes.Quorum(), members: sizes.N(),
		config: cluster, Warning: forgeryWarning(cluster, dir)}
	names := make([]string, len(all))
	for i, p := range all {
		names[i] = p.dir + p.member.ClientAddress
	}
	quorum := choice.AtLeast(o.Quorum, func(s standing) bool { return s.Answers && s.Replica != 0 })
	o.Replicas = choice.All(ctx, names, quorum, func(ctx context.Context, i int) standing {
		return all[i].ask(ctx, limit)
	})
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	var most uint64
	for i := range o.Replicas {
		s := &o.Replicas[i]
		if s.Answers && s.Replica != 0 {
			o.Answering++
		}
		s.compare(cluster)
		if was := all[i].own.Epoch; s.State == stateStopped && was > 0 && was < cluster.Epoch {
			s.absent = was < lastForcedEpoch(dir, cluster)
		}
		most, o.Epoch = max(most, s.Ordinal), max(o.Epoch, s.Epoch)
	}
	for i := range o.Replicas {
		if s := &o.Replicas[i]; s.Answers && most-s.Ordinal > uint64(cluster.Limits.OrdinalWindow) {
			s.Behind = max(s.Behind, most-s.Ordinal)
		}
	}
	o.MayFail = o.mayFail()
	return o, nil
}

// mayFail counts the available members beyond a quorum.
func (o *overview) mayFail() int {
	spare := -o.Quorum
	for i := range o.Replicas {
		s := &o.Replicas[i]
		isMember := s.Answers && s.Replica != 0 && s.mismatch == ""
		keepsUp := s.Connected >= o.Quorum && s.Behind == 0
		if isMember && keepsUp && !s.Health.Down() && s.Health != monitor.Stalled {
			spare++
		}
	}
	return max(spare, -1)
}

// ask asks a replica in its folder, and where it is not there, or cannot be asked, at its address for clients.
func (p *place) ask(ctx context.Context, limit time.Duration) standing {
	s := standing{Replica: p.member.ID, Dir: p.dir, State: stateAway, Troubles: []prime.Trouble{}}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no response within %s", limit))
	defer cancel()
	var here error
	if p.dir != "" {
		if here = s.askFolder(ctx); here == nil {
			if p.own.Epoch == s.Epoch {
				s.digest = p.own.Digest()
			}
			return s
		}
	}
	var there error
	if p.member.ID != 0 {
		var state operator.State
		if state, there = survey.Ask(ctx, p.member, limit, (*operator.Conn).State); there == nil {
			s.Answers, s.State, s.Version, s.Epoch, s.Leader = true, state.Doing, state.Version, state.Epoch, state.Leader
			s.Ordinal, s.Connected = state.Executed, len(state.Connected)+1
			s.Health, s.notes = monitor.Condition(state.Health), voteNotes(state.Votes)
			s.votes, s.digest = state.Votes, state.Config
			if schema := state.Schema; schema != nil {
				s.database = &monitor.Database{Version: schema.Version, Schema: schema.Applied,
					ConvertedBytes: schema.ConvertedBytes, ConversionBytes: schema.ConversionBytes}
			}
			return s
		}
	}
	var other *clientwire.OtherKeyError
	switch {
	case errors.As(there, &other): // what is in the folder here must not run beside it
		s.otherKey = true
		s.Why = "a replica with another key is running at its address; get the current cluster.toml from an operator, " +
			"or, if yours is current, check whether another cluster uses that port, and run prime status on that machine"
	case errors.Is(here, control.ErrNotRunning):
		s.State, s.Why = stateStopped, lastWords(p.dir)
		if lastrun.IsSupervised(p.dir) {
			s.State, s.Why = node.StateWaiting, waitingText(p.dir)
		} else if p.fault != nil { // it would not start
			s.Why = strings.ReplaceAll(p.fault.Error(), "\n", "; ")
		}
	case here != nil:
		s.Why = here.Error()
	case there != nil:
		s.Why = there.Error()
	}
	return s
}

// voteNotes returns what follows from the votes in a replica's report, in the words of its own status.
func voteNotes(votes *prime.CheckpointVotes) (notes []string) {
	warnings := node.Warnings(votes)
	for _, name := range slices.Sorted(maps.Keys(warnings)) {
		if warnings[name] != "" {
			notes = append(notes, troubleLabel(prime.Trouble{Name: name})+" "+warnings[name])
		}
	}
	if why := node.EpochEnd(votes); why != "" {
		notes = append(notes, why)
	}
	return notes
}

// askFolder asks the replica that runs in the folder.
func (s *standing) askFolder(ctx context.Context) error {
	client, err := control.Dial(ctx, s.Dir)
	if err != nil {
		return err
	}
	defer client.Close()
	text, err := client.Status(ctx)
	if err != nil {
		return err
	}
	_, err = s.read(text)
	return err
}

// read takes a replica's own status, and returns it decoded.
func (s *standing) read(text json.RawMessage) (*prime.Status, error) {
	var said prime.Status
	if err := json.Unmarshal(text, &said); err != nil {
		return nil, fmt.Errorf("cannot parse the replica's response: %w; use the same version of prime as the replica", err)
	}
	s.Answers, s.Status = true, text
	s.State, s.Version, s.Epoch, s.View = said.State, said.Version, said.Epoch, said.View
	if said.Revision != "" { // as the others say it to operators
		s.Version = build.Info{Version: said.Version, Revision: said.Revision}.String()
	}
	s.Leader, s.Ordinal, s.Connected = said.Leader, said.Executed, said.Connected
	s.target = said.CatchUp.Target
	if s.target > said.Executed+uint64(said.Ages.BehindOrdinals) {
		s.Behind = s.target - said.Executed
	}
	s.PerS, s.MeanMS, s.CallMS = &said.Updates.PerS, said.Updates.MeanMS, said.Updates.Calls.MeanMS
	s.database = said.Application.Database
	s.Troubles, s.votes = append(s.Troubles, said.Troubles...), said.Votes
	s.Health, s.notes = said.Health.Condition, append(said.Work.Assess().Reasons, wrongs(&said)...)
	return &said, nil
}

// wrongs is what is wrong with a replica that answers, besides its state and troubles.
func wrongs(s *prime.Status) (notes []string) {
	if s.Excluded != "" {
		notes = append(notes, "EXCLUDED by the others: "+s.Excluded)
	}
	if len(s.Blacklist) > 0 {
		notes = append(notes, "has proof that these replicas are faulty: "+strings.Join(figures.Replicas(s.Blacklist), " "))
	}
	if s.Application.PhaseTotal > 0 {
		notes = append(notes, "its application is "+monitor.PhaseText(&s.Application))
	} else if s.Application.MissedFrom > 0 {
		notes = append(notes, fmt.Sprintf("its application MISSED everything from ordinal %d on", s.Application.MissedFrom))
	}
	if s.Application.DifferAt > 0 {
		notes = append(notes, differText(s))
	}
	return notes
}

// waitingText describes a replica whose process waits to restart it.
func waitingText(dir string) string {
	text := "its process is running, and restarts the replica when the disk is writable and has space"
	if run, _ := lastrun.Read(dir); run.Failure != nil && run.Failure.Cause != "" { // a read-only disk has no record
		text += ": " + figures.Printable(run.Failure.Cause)
	}
	return text
}

// lastWords is why the replica of a folder stopped, as far as the folder says it.
func lastWords(dir string) string {
	run, err := lastrun.Read(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return ""
	case err != nil:
		return err.Error()
	}
	return run.Text()
}
