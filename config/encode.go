package config

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

const clusterHeading = `# Cluster configuration, identical at every replica. Replicas refuse to connect to each other
# if their copies differ in any setting other than addresses.
# Check it with: prime config check --dir DIR
`

const nodeHeading = `# Local configuration of one replica. Only [app] must be the same at every replica.
# A setting that is commented out shows the default of the preset. Remove the # to override it.
# Check it with: prime config check --dir DIR
`

// retired are the settings that are not offered, with their defaults. Stored files contain them, so they are read, and
// written if they have another value. Version 1.8.0 requires verification, so that one is always written.
var retired = map[string]string{
	"verification":          "",
	"limits.session_window": "1024",
	"limits.recon":          "true",
	"transfer.strategy":     `"bandwidth"`,
	"transfer.variant":      "1",
}

// offered reports whether the manual and messages may propose the setting.
func (s setting[T]) offered() bool {
	_, is := retired[s.path()]
	return !is
}

// written returns the settings that a file for v shows.
func written[T any](v *T, settings []setting[T]) []setting[T] {
	return slices.DeleteFunc(slices.Clone(settings), func(s setting[T]) bool {
		return !s.offered() && s.at(v).literal() == retired[s.path()]
	})
}

// The settings of cluster.toml that an operator chooses, and those that few clusters change. Prime maintains the
// others outside [limits].
var (
	chosenSettings = []string{"name", "f", "k", "auth", "replicas_submit"}
	rareSettings   = []string{"application_version", "reset", "proof"}
)

// tableNotes are the comments above tables.
var tableNotes = map[string]string{"timing": forExperts, "suspect": forExperts}

const forExperts = "# For experts. The preset chooses these values, and the latency bound depends on them.\n"

// Encode writes c as a commented cluster.toml. ParseCluster reads it back to an equal value if c is valid, except for
// Replica.LocalAddress and FormerAddress, which are not for other machines.
func (c Cluster) Encode() []byte {
	var chosen, rare, maintained, limits bytes.Buffer
	for _, s := range written(&c, clusterSettings) {
		to := &maintained
		switch {
		case s.table != "":
			to = &limits
		case slices.Contains(chosenSettings, s.key):
			to = &chosen
		case slices.Contains(rareSettings, s.key):
			to = &rare
		}
		writeSetting(to, &c, s, false)
	}
	c.writeRights(&chosen)
	b := bytes.NewBufferString(clusterHeading)
	fmt.Fprintf(b, "%s\n# --- Most clusters keep the defaults of the following settings. ---\n%s", &chosen, &rare)
	fmt.Fprintf(b, "\n# --- Prime maintains the following settings. Do not edit them. ---\n%s", &maintained)
	fmt.Fprintf(b, "\n# --- Most clusters keep the default limits. ---\n[limits]\n%s", &limits)
	return c.finish(b)
}

// writeRights writes the clients and readers. Its text is part of EncodeSigned, and must not change.
func (c Cluster) writeRights(b *bytes.Buffer) {
	c.clients().write(b)
	if c.HasReaders() { // earlier programs, which may take part, do not know the setting
		c.readers().write(b)
	}
}

// finish writes the replicas, and returns the file. Its text is part of EncodeSigned, and must not change.
func (c Cluster) finish(b *bytes.Buffer) []byte {
	b.WriteString("\n# The replicas, by ascending id: where others find each, where clients find it, and its public key.\n")
	for i := range c.Replicas {
		b.WriteString("[[replica]]\n")
		writeReplica(b, &c.Replicas[i], replicaSettings)
		b.WriteString("\n")
	}
	return append(bytes.TrimRight(b.Bytes(), "\n"), '\n')
}

// Encode writes n as a commented node.toml. ParseNode reads it back to an equal value if n is valid.
func (n Node) Encode() []byte {
	if n.Preset == "" {
		n.Preset = PresetLAN
	}
	preset, _ := n.Preset.Node()
	var b bytes.Buffer
	b.WriteString(nodeHeading)
	table := ""
	for _, s := range written(&n, nodeSettings) {
		writeTable(&b, &table, s.table)
		silent := s.key != "preset" && !s.required && s.at(&n).literal() == s.at(&preset).literal()
		writeSetting(&b, &n, s, silent)
	}
	return b.Bytes()
}

// writeTable begins a table if the next setting is in another one than the last.
func writeTable(b *bytes.Buffer, current *string, next string) {
	if next != *current {
		fmt.Fprintf(b, "\n%s[%s]\n", tableNotes[next], next)
		*current = next
	}
}

// writeSetting writes one setting with its comment; silent comments the setting itself out.
func writeSetting[T any](b *bytes.Buffer, v *T, s setting[T], silent bool) {
	if n, ok := s.at(v).(interface{ implied() bool }); ok && n.implied() {
		return
	}
	if s.table == "" {
		b.WriteString("\n")
	}
	for line := range strings.Lines(s.doc) {
		fmt.Fprintf(b, "# %s\n", strings.TrimSuffix(line, "\n"))
	}
	if silent {
		b.WriteString("#")
	}
	fmt.Fprintf(b, "%s = %s\n", s.key, s.at(v).literal())
}

// writeReplica writes the settings of one replica, without comments, and without those that it does not need and does not
// have.
func writeReplica(b *bytes.Buffer, r *Replica, settings []setting[Replica]) {
	for _, s := range settings {
		if literal := s.at(r).literal(); s.required || literal != quote("") {
			fmt.Fprintf(b, "%s = %s\n", s.key, literal)
		}
	}
}

// EncodePublic writes a replica's public file, which it hands to the others: see Join.
func (r Replica) EncodePublic() []byte {
	// joinID hashes this text, including its comments. Do not edit them.
	var b bytes.Buffer
	fmt.Fprintf(&b, "# The public file of replica r%d: hand it to every machine of the cluster, then run prime join on each.\n", r.ID)
	b.WriteString("# Nothing in it is secret, but whoever can change it on the way can put another key in its place: compare hashes.\n")
	writeReplica(&b, &r, publicSettings)
	return b.Bytes()
}

// ParsePublic reads a replica's public file.
func ParsePublic(file string, data []byte) (Replica, error) {
	const most = 16 * kib
	if len(data) > most {
		return Replica{}, &Problem{File: file, What: "it is larger than " + sizeText(most),
			Remedy: "check that it is a public key file"}
	}
	d, err := parse(file, data)
	if err != nil {
		return Replica{}, err
	}
	var r Replica
	fill(d, &r, publicSettings, d.tree, "")
	d.check(join(checkAll(&r, publicSettings, "")))
	return r, join(d.problems)
}
