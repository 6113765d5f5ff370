package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/apply/database"
	"github.com/primebft/prime/internal/conf/forgery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/backup"
	"github.com/primebft/prime/internal/running"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/sys/figures"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/transport"
)

// statusTimeout is how long prime status waits.
const statusTimeout = 5 * time.Second

// statusCmd is prime status.
type statusCmd struct {
	Dir  string `required:"" placeholder:"DIR" help:"Replica or cluster directory."`
	JSON bool   `name:"json" help:"Print the full status as JSON."`
	Wait bool   `help:"Wait until the replica or cluster is healthy and has caught up."`

	Timeout *time.Duration `placeholder:"2m" help:"How long --wait waits."`
}

// Help is shown below the flags.
func (*statusCmd) Help() string {
	return `Given a replica directory, shows the replica's view and leader, its ordered and delivered ordinals, its
peers and its queues. Waits at most 5 s for a response.

Given a cluster directory, shows all replicas in one table, with the reason why any has stopped. Replicas whose
directories are on other machines are queried at their client addresses. prime top shows the same table
continuously.

Exits with 0 only if the replica is healthy: it has the health ok, and is not behind. In a cluster, every replica must
be healthy, connected to all others, and in the epoch and cluster of cluster.toml. Of the health warnings, only
states-differ and checkpoint-overdue count. Otherwise the command shows the status, and exits with 1. --wait also waits
for the ordinals that others have executed. For one replica, --json without --wait only reads the status, and exits
with 0 if it responds.

Example:
  prime status --dir demo --wait
  prime status --dir demo/r1
  prime status --dir demo/r1 --json`
}

// Run shows the status.
func (c *statusCmd) Run(g *globals) error {
	switch {
	case c.Wait:
		return c.wait(g)
	case c.Timeout != nil:
		return usageError(errors.New("--timeout: limits the wait for a healthy cluster; add --wait"))
	}
	problems, err := c.show(g)
	if err != nil || len(problems) == 0 {
		return err
	}
	return fmt.Errorf("not healthy: %s; see docs/operate/troubleshooting.md", strings.Join(problems, ", "))
}

// show shows the status as it is now, and returns the reasons why it is not healthy.
func (c *statusCmd) show(g *globals) (problems []string, err error) {
	if isCluster(c.Dir) {
		return c.cluster(g)
	}
	ctx, cancel := context.WithTimeoutCause(g.ctx, statusTimeout,
		fmt.Errorf("the replica in %s did not respond within %s", c.Dir, statusTimeout))
	defer cancel()
	client, err := dial(ctx, c.Dir, statusTimeout)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	text, err := client.Status(ctx)
	if err != nil {
		return nil, err
	}
	var replica standing
	s, err := replica.read(text)
	if err != nil {
		return nil, err
	}
	if c.JSON {
		return nil, g.printJSON(text)
	}
	err = printStatus(g.out, s)
	if cluster, unread := newestCopy(c.Dir); unread == nil && !slices.ContainsFunc(s.Troubles, isForgery) {
		printForgery(g.out, cluster, c.Dir)
	}
	return replica.problems(), err
}

// cluster shows all replicas.
func (c *statusCmd) cluster(g *globals) (problems []string, err error) {
	o, err := look(g.ctx, c.Dir, statusTimeout)
	if err != nil {
		return nil, err
	}
	restored := restoredIn(c.Dir, o)
	if c.JSON {
		err = g.printJSON(struct {
			*overview
			Restored *reconfig.Restored `json:"restored,omitempty"`
		}{o, restored})
	} else {
		lines := o.lines()
		if restored != nil {
			lines = slices.Insert(lines, 1, "restored "+backup.RestoredText(restored))
		}
		_, err = fmt.Fprintln(g.out, strings.Join(lines, "\n"))
	}
	return o.problems(), err
}

// restoredIn is the backup with which the cluster of a folder began, as the folder says, or a replica in it; nil if
// nobody does.
func restoredIn(dir string, o *overview) *reconfig.Restored {
	if changes, err := reconfig.OpenChain(dir); err == nil && changes.Restored() != nil {
		return changes.Restored()
	}
	for _, r := range o.Replicas {
		var s prime.Status
		if json.Unmarshal(r.Status, &s) == nil && s.Restored != nil {
			return s.Restored
		}
	}
	return nil
}

// troubleLabel is the word before a health warning.
func troubleLabel(t prime.Trouble) string {
	switch t.Name {
	case health.PeerAddresses, health.PeerOperators, health.PeerApplication, health.StatesDiffer, health.ReplayDiffers:
		return "DIFFERS"
	case health.Forgeable, health.ReplicasSubmit:
		return "INSECURE"
	case health.Restart, health.DatabaseMigration, health.DatabaseAdvance:
		return "FAILED"
	}
	if strings.HasPrefix(t.Name, database.WarningPrefix) {
		return "DATABASE"
	}
	return "LACKS"
}

// troubleText is the text after the label. A warning about the settings ends with a command, which must stay intact.
func troubleText(t prime.Trouble) string {
	if isForgery(t) {
		return t.Text
	}
	return t.Text + ", since " + t.Since.Local().Format(time.DateTime)
}

// isForgery reports whether a health warning is about the cluster's settings, and so the same at every replica.
func isForgery(t prime.Trouble) bool { return forgery.IsWarning(t.Name) }

// changing says that a view is not installed.
func changing(s *prime.Status) string {
	if s.Installed {
		return ""
	}
	return " (view change in progress)"
}

// leaderText is what the replica thinks of the leader.
func leaderText(s *prime.Status) string {
	j := s.Judgement
	text := fmt.Sprintf("turnaround %.1f ms", j.TurnaroundMS)
	if j.AcceptableMS != nil && j.LimitMS != nil {
		text += fmt.Sprintf(", acceptable %.1f ms, limit %.1f ms", *j.AcceptableMS, *j.LimitMS)
	} else {
		text += ", limit not known yet"
	}
	if j.UsualMS != nil {
		text += fmt.Sprintf(", usually at most %.1f ms", *j.UsualMS)
	}
	if j.StalledMS > 0 {
		text += fmt.Sprintf("; this replica stalled for %.0f ms", j.StalledMS)
	}
	if j.Suspected {
		text += "; SUSPECTED"
	}
	return text
}

// boundText shows the latency bound and the terms that events add to it.
func boundText(s *prime.Status) string {
	u := &s.Updates
	if u.BoundMS == nil {
		return "not known yet"
	}
	return fmt.Sprintf("%.0f ms per update; a view change adds %.0f ms, a restart %.0f ms, an epoch change %.0f ms",
		*u.BoundMS, u.ViewChangeMS, u.RestartMS, u.EpochChangeMS)
}

// logText is what the replica would remember if it were killed now.
func logText(s *prime.Status) string {
	l := &s.Storage
	if l.MaxBytes == 0 {
		return l.Mode + ": " + l.Without
	}
	text := fmt.Sprintf("%s, %s of %s", l.Mode, bytesText(int(l.LogBytes)), bytesText(int(l.MaxBytes)))
	if b := l.Start; b != nil {
		text += fmt.Sprintf("; replayed %s from ordinal %d at startup, %d inputs in %.1f s",
			bytesText(int(b.LogBytes)), b.Ordinal, b.Inputs, b.MS/1e3)
	}
	return text
}

// checkpointText is what the replica keeps of states.
func checkpointText(s *prime.Status) string {
	c := &s.Checkpoints
	if c.Last == 0 && c.Stable == 0 {
		return "none yet"
	}
	text := fmt.Sprintf("stable at ordinal %d; own at %d, %s", c.Stable, c.Last, bytesText(int(c.Bytes)))
	if c.Skipped > 0 {
		text += fmt.Sprintf("; %d SKIPPED", c.Skipped)
	}
	if c.Restored > 0 {
		text += fmt.Sprintf("; resumed from the one at %d", c.Restored)
	}
	return text
}

// catchUpText is how the replica comes to what others executed while it was away.
func catchUpText(s *prime.Status) string {
	u := &s.CatchUp
	text := "not behind"
	if u.Target > s.Executed {
		text = fmt.Sprintf("%d ordinals behind", u.Target-s.Executed)
	}
	if u.Ordinals > 0 {
		text += fmt.Sprintf("; %d learned by catch-up, %s", u.Ordinals, bytesText(int(u.Bytes)))
	}
	if c := &s.Checkpoints; c.Jumps > 0 {
		text += fmt.Sprintf("; %d checkpoints installed, %s of state fetched", c.Jumps, bytesText(int(c.Fetched)))
	}
	return text
}

// differText says that results differ, and on whose word.
func differText(s *prime.Status) string {
	who := "a client reports"
	if n := s.Application.DifferClients; n > 1 {
		who = fmt.Sprintf("%d clients report", n)
	}
	return fmt.Sprintf("%s that replicas RETURNED DIFFERENT RESULTS at ordinal %d; "+
		"check that the application is deterministic and the same on all replicas; the replica's log names the clients",
		who, s.Application.DifferAt)
}

// databaseText describes the application version, the schema and the database's size.
func databaseText(version int, d *monitor.Database) string {
	text := fmt.Sprintf("version %d, %s", version, monitor.SchemaText(d))
	if d.Bytes > 0 {
		text += ", database of " + bytesText(int(d.Bytes))
	}
	return text
}

// printApplication shows how far the application is, what is wrong with it, and with which backup it began.
func printApplication(row func(name, format string, args ...any), s *prime.Status) {
	row("application", "at ordinal %d, %s behind; %s", s.Application.Ordinal, bytesText(s.Application.BacklogBytes),
		monitor.PhaseText(&s.Application))
	if d := s.Application.Database; d != nil {
		row("", "%s", databaseText(s.Application.Version, d))
	} else if s.Application.Version > 0 {
		row("", "version %d", s.Application.Version)
	}
	if s.Application.MissedFrom > 0 {
		row("", "MISSED everything from ordinal %d on", s.Application.MissedFrom)
	}
	if s.Application.DifferAt > 0 {
		row("", "%s", differText(s))
	}
	if s.Restored != nil {
		row("restored", "%s", backup.RestoredText(s.Restored))
	}
}

// printStatus shows the status to people.
func printStatus(out io.Writer, s *prime.Status) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	row := func(name, format string, args ...any) { fmt.Fprintf(w, "%s\t%s\n", name, fmt.Sprintf(format, args...)) }
	row("replica", "r%d, %s, up %s in this epoch%s", s.Replica, s.State,
		time.Duration(s.UptimeS*float64(time.Second)).Round(time.Second), running.ExcludedText(s))
	row("health", "%s; %s", s.Health.Condition, monitor.MayFailText(s.Health.MayFail))
	for _, reason := range s.Health.Reasons {
		row("", "%s", reason)
	}
	if len(s.NonVotingPeers) > 0 {
		row("not voting", "%s", strings.Join(figures.Replicas(s.NonVotingPeers), " "))
	}
	if len(s.UnavailablePeers) > 0 {
		row("unavailable", "%s", strings.Join(figures.Replicas(s.UnavailablePeers), " "))
	}
	for _, t := range s.Troubles {
		row(troubleLabel(t), "%s", troubleText(t))
	}
	row("view", "%d, led by r%d%s, %d view changes", s.View, s.Leader, changing(s), s.ViewChanges)
	row("leader", "%s", leaderText(s))
	row("bound", "%s", boundText(s))
	row("epoch", "%d", s.Epoch)
	row("ordinal", "%d (executed %d, ordered %d, proposed %d)", s.Ordinal, s.Executed, s.Ordered, s.Proposed)
	row("delivered", "%d records; held from ordinal %d", s.Delivered, s.Oldest)
	row("stream digest", "%s", s.StreamDigest)
	printApplication(row, s)
	row("log", "%s", logText(s))
	row("checkpoints", "%s", checkpointText(s))
	if t := &s.Transfer; t.Active() {
		row("transfer", "of ordinal %d: %s, %s", t.Ordinal, t.Phase, t.Amounts())
	} else if t.Phase == "failed" {
		row("transfer", "of ordinal %d: failed: %s", t.Ordinal, t.Why)
	}
	row("catching up", "%s", catchUpText(s))
	row("updates", "%d waiting (%s), %d accepted, %d rejected due to overload",
		s.Queues.SubmitUpdates, bytesText(s.Queues.SubmitBytes), s.Counters.Submitted, s.Counters.Overloaded)
	if a := &s.Admission; a.OverloadedS > 0 {
		row("overloaded", "for %.0f s, bottleneck: %s; %d updates wait for admission, the oldest for %.1f s",
			a.OverloadedS, a.Bottleneck, a.Waiting, a.WaitS)
	}
	row("queues", "ingress %s, egress %d messages, replies %s", bytesText(s.Queues.IngressBytes), s.Queues.EgressMessages,
		bytesText(s.Queues.ReplyBytes))
	printPaced(row, s)
	row("sessions", "%d", s.Sessions)
	printConnections(row, s)
	if len(s.Blacklist) > 0 {
		row("proven faulty", "%s", strings.Join(figures.Replicas(s.Blacklist), " "))
	}
	row("connected", "%d of %d replicas", s.Connected, len(s.Peers)+1)
	if err := w.Flush(); err != nil {
		return err
	}
	fmt.Fprintln(out)
	return printOrigins(out, s)
}

// printConnections shows the connection limits that are in use or have been reached.
func printConnections(row func(name, format string, args ...any), s *prime.Status) {
	name := "connections"
	for _, c := range s.Connections {
		if c.Open > 0 || c.Refused > 0 {
			row(name, "%s: %d of %d, %d refused", c.Kind, c.Open, c.Limit, c.Refused)
			name = ""
		}
	}
}

// printOrigins prints the link to each replica and the progress of its requests.
func printOrigins(out io.Writer, s *prime.Status) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "origin\tlink\taddress\tsent\treceived\tqueued\tdropped\theld\tpreordered\texecuted")
	for _, lane := range s.Lanes {
		link := "self\t\t\t\t\t"
		if i := slices.IndexFunc(s.Peers, func(p transport.Peer) bool { return p.ID == lane.Origin }); i >= 0 {
			p := &s.Peers[i]
			state := "tls"
			switch {
			case !p.Connected:
				state = "down"
			case p.Datagrams:
				state = "datagrams"
			}
			link = fmt.Sprintf("%s\t%s\t%s\t%s\t%s\t%d", state, p.Address, bytesText(int(p.SentBytes)), bytesText(int(p.RecvBytes)),
				bytesText(p.Queued), p.Dropped)
		}
		fmt.Fprintf(w, "r%d\t%s\t%d\t%d\t%d\n", lane.Origin, link, lane.Held, lane.Preordered, lane.Executed)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	for _, p := range s.Peers {
		if !p.Connected && p.Why != "" {
			fmt.Fprintf(out, "r%d: %s\n", p.ID, p.Why)
		}
		if p.Connected && p.WhyTLS != "" {
			fmt.Fprintf(out, "r%d: over TLS: %s\n", p.ID, p.WhyTLS)
		}
		if p.Lost > 0 {
			fmt.Fprintf(out, "r%d: %d datagrams lost, %d repaired, %d sent twice, %d frames expired; round trip %.1f ms\n",
				p.ID, p.Lost, p.Repaired, p.Doubled, p.Expired, p.RoundTrip)
		}
	}
	return nil
}

// bytesText is a size for people.
func bytesText(n int) string { return figures.Bytes(n) }

// printPaced names the origins whose requests the rate limits are delaying.
func printPaced(row func(name, format string, args ...any), s *prime.Status) {
	var origins []int
	for _, lane := range s.Lanes {
		if lane.Paced {
			origins = append(origins, lane.Origin)
		}
	}
	if len(origins) > 0 {
		row("rate limited", "requests of %s; see limits.origin_rate and limits.update_rate",
			strings.Join(figures.Replicas(origins), " "))
	}
}
