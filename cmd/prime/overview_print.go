package main

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/figures"
)

// lines is the overview for people: a heading, the table, and what is wrong.
func (o *overview) lines() []string {
	lines := o.table()
	if databases := o.databases(); len(databases) > 0 {
		lines = append(append(lines, ""), databases...)
	}
	if notes := o.notes(); len(notes) > 0 {
		lines = append(append(lines, ""), notes...)
	}
	return lines
}

// databases describes the replicas' databases, with one line for those that are alike.
func (o *overview) databases() (lines []string) {
	var texts []string
	names := map[string][]string{}
	for _, s := range o.Replicas {
		if d := s.database; d != nil {
			text := databaseText(max(d.Version, 0), d)
			if names[text] == nil {
				texts = append(texts, text)
			}
			names[text] = append(names[text], s.name())
		}
	}
	for _, text := range texts {
		lines = append(lines, strings.Join(names[text], " ")+": application "+text)
	}
	return lines
}

// table is the heading and the table.
func (o *overview) table() []string {
	var text bytes.Buffer
	fmt.Fprintf(&text, "cluster %s, epoch %d: %d of %d replicas respond, %d are needed; %s\n\n",
		figures.Printable(o.Cluster), o.Epoch, o.Answering, o.members, o.Quorum, monitor.MayFailText(o.MayFail))
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, strings.Join(columns, "\t"))
	for i := range o.Replicas {
		fmt.Fprintln(w, strings.Join(o.Replicas[i].cells(o.members), "\t"))
	}
	_ = w.Flush() // a buffer takes everything
	lines := strings.Split(strings.TrimSuffix(text.String(), "\n"), "\n")
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " ")
	}
	return lines
}

// columns are the heading of the table.
var columns = []string{"replica", "state", "version", "epoch", "view", "leader", "ordinal", "behind", "connected",
	"updates/s", "latency"}

// name is what the replica is called: as in the newest configuration, or as its folder.
func (s *standing) name() string {
	if s.Replica == 0 {
		return figures.Printable(s.Dir)
	}
	return fmt.Sprintf("r%d", s.Replica)
}

// word is the state without its details.
func (s *standing) word() string {
	word, _, _ := strings.Cut(s.State, ":")
	return figures.Printable(word)
}

// cells are the replica's row in a table of so many members.
func (s *standing) cells(members int) []string {
	if !s.Answers {
		// The empty cells keep the rows below this one aligned.
		return append([]string{s.name(), s.word()}, make([]string, len(columns)-2)...)
	}
	cells := []string{s.name(), s.word(), figures.Printable(s.Version), fmt.Sprint(s.Epoch), "", "", fmt.Sprint(s.Ordinal),
		fmt.Sprint(s.Behind), fmt.Sprintf("%d of %d", s.Connected, members), "", ""}
	if s.State == node.StateRunning && (s.Health.Down() || s.Health == monitor.Stalled) {
		cells[1] = string(s.Health)
	}
	if s.View > 0 {
		cells[4] = fmt.Sprint(s.View)
	}
	if s.Leader > 0 {
		cells[5] = fmt.Sprintf("r%d", s.Leader)
	}
	if s.PerS != nil {
		cells[9] = fmt.Sprintf("%.0f", *s.PerS)
	}
	if mean := cmp.Or(s.CallMS, s.MeanMS); mean != nil {
		cells[10] = fmt.Sprintf("%.0f ms", *mean)
	}
	return cells
}

// notes is what is wrong, a line each.
func (o *overview) notes() (lines []string) {
	for i := range o.Replicas {
		s := &o.Replicas[i]
		add := func(format string, args ...any) {
			lines = append(lines, s.name()+": "+figures.Printable(fmt.Sprintf(format, args...)))
		}
		if _, why, more := strings.Cut(s.State, ":"); more {
			add("%s", strings.TrimSpace(why))
		}
		if s.Why != "" {
			add("%s", s.Why)
		}
		switch {
		case s.mismatch != "":
			add("it %s; %s", s.mismatch, reconfig.TrustedFilesRemedy)
		case s.Replica == 0:
		case s.absent:
			add("it has missed a forced reconfiguration; start such replicas only one at a time, as in " +
				"docs/operate/recover-cluster.md#start-absent-replicas")
		case s.State == stateStopped:
			add("start it with %s", clusterdir.RunCommand(s.Dir))
		}
		if s.Replica == 0 {
			add("it was removed from the cluster")
		}
		for _, t := range s.Troubles {
			if !isForgery(t) || o.Warning.Text == "" {
				add("%s %s", troubleLabel(t), troubleText(t))
			}
		}
		for _, note := range s.notes {
			add("%s", note)
		}
	}
	if w := o.Warning; w.Text != "" {
		lines = append(lines, "all: "+troubleLabel(prime.Trouble{Name: w.Name})+" "+w.Text)
	}
	if advice := o.quorumAdvice(); advice != "" {
		lines = append(lines, advice)
	}
	if o.MayFail < 0 && slices.ContainsFunc(o.Replicas, func(s standing) bool { return s.State == node.StateStarting }) {
		lines = append(lines, "if a replica stays starting, prime status in its data directory shows the cause and remedy")
	}
	return lines
}

// quorumAdvice says how to regain a quorum. A forced reconfiguration can lose updates, so it is advised only to an
// operator whose configuration the responding replicas share.
func (o *overview) quorumAdvice() string {
	resets := o.config.Reset == config.ResetAutomatic || o.config.Reset == config.ResetOperator
	mismatch := slices.ContainsFunc(o.Replicas, func(s standing) bool { return s.mismatch != "" })
	mayLackData := func(s standing) bool { return s.otherKey || s.word() == node.StateRenewing }
	switch {
	case resets, mismatch, o.Answering == 0:
	case o.MayFail < 0 && slices.ContainsFunc(o.Replicas, mayLackData):
		return "a replica that has lost its data is renewing or has another key, and needs a quorum to rejoin; start any " +
			"stopped replicas, or, if too few still have their data, " + reconfig.QuorumLossRemedy
	case o.quorumUnreachable() && o.config.Survivors != [32]byte{}:
		return "too few replicas are reachable for a quorum; a forced reconfiguration or a restore began this epoch, " +
			"so join and start all its replicas, and check the network; if they have lost their data, see " +
			"docs/operate/recover-cluster.md"
	case o.quorumUnreachable():
		return "too few replicas are reachable for a quorum; check the network and start the others, or, if their data is " +
			"lost for good, " + reconfig.QuorumLossRemedy
	}
	return ""
}

// quorumUnreachable reports whether some replicas respond, but a quorum needs machines that do not.
func (o *overview) quorumUnreachable() bool {
	reachable := o.members
	for i := range o.Replicas {
		if s := &o.Replicas[i]; s.Replica != 0 && s.State == stateAway {
			reachable--
		}
	}
	return o.Answering > 0 && reachable < o.Quorum
}
