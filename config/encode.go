package config

import (
	"bytes"
	"fmt"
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

// Encode writes c as a commented cluster.toml. ParseCluster reads it back to an equal value if c is valid.
func (c Cluster) Encode() []byte { return c.encode(clusterHeading, clusterSettings) }

// encode writes c with the given heading, and with the comments of settings. The comments that it adds itself are
// part of EncodeSigned, and must not change.
func (c Cluster) encode(heading string, settings []setting[Cluster]) []byte {
	var b bytes.Buffer
	b.WriteString(heading)
	for len(settings) > 0 && settings[0].table == "" {
		writeSetting(&b, &c, settings[0], false)
		settings = settings[1:]
	}
	c.clients().write(&b)
	if c.HasReaders() { // earlier programs, which may take part, do not know the setting
		c.readers().write(&b)
	}
	table := ""
	for _, s := range settings {
		writeTable(&b, &table, s.table)
		writeSetting(&b, &c, s, false)
	}
	b.WriteString("\n# The replicas, by ascending id: where others find each, where clients find it, and its public key.\n")
	for i := range c.Replicas {
		b.WriteString("[[replica]]\n")
		writeReplica(&b, &c.Replicas[i], replicaSettings)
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
	for _, s := range nodeSettings {
		writeTable(&b, &table, s.table)
		silent := s.key != "preset" && !s.required && s.at(&n).literal() == s.at(&preset).literal()
		writeSetting(&b, &n, s, silent)
	}
	return b.Bytes()
}

// writeTable begins a table if the next setting is in another one than the last.
func writeTable(b *bytes.Buffer, current *string, next string) {
	if next != *current {
		fmt.Fprintf(b, "\n[%s]\n", next)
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
