package addressbook

import (
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/vfs"
)

// A saved cluster.toml has a member's second address in a comment, so that earlier releases can read the file.
const (
	ownFormat       = "clients = %q # %s address; replicas need %q\n"
	displacedFormat = "clients = %q # replicas need %q; also try %q\n"
)

var clientsLine = regexp.MustCompile(`^\s*clients\s*=`)

// Load returns the book of a cluster.toml, or nil if that is unreadable. The caller's own read reports the error.
func Load(file string) *Book {
	if file == "" {
		return nil
	}
	if info, err := vfs.Stat(file); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
		return nil
	}
	text, err := fsutil.Read(file)
	if err != nil {
		return nil
	}
	return parse(text)
}

func parse(text []byte) *Book {
	c, _ := config.ParseCluster(config.ClusterFile, text) // settings of a later version do not matter
	b := New(c, nil)
	for line, e := range b.lines(textfile.Text(text)) {
		if e == nil {
			continue
		}
		read := *e
		_, err := fmt.Sscanf(line, ownFormat, &read.own, &read.state, &read.ClientAddress)
		if err != nil {
			var value string
			read.state, read.atAnnounced = displaced, true
			_, err = fmt.Sscanf(line, displacedFormat, &value, &read.ClientAddress, &read.own)
			if value != read.ClientAddress { // the user has entered a new address
				read.own, read.state, read.atAnnounced = value, local, false
			}
		}
		valid := err == nil && address.Check(read.own) == nil && address.Check(read.ClientAddress) == nil
		if valid && read.hasOwn() && read.preferred() == e.own && read.own != read.ClientAddress {
			*e = read
		}
	}
	return b
}

// lines yields each line of a cluster.toml, with the entry whose client address it sets, or nil.
func (b *Book) lines(text []byte) iter.Seq2[string, *entry] {
	return func(yield func(string, *entry) bool) {
		at := -1
		for line := range strings.Lines(string(text)) {
			var e *entry
			if strings.TrimSpace(line) == "[[replica]]" {
				at++
			} else if at >= 0 && at < len(b.entries) && clientsLine.MatchString(line) {
				e = &b.entries[at]
			}
			if !yield(line, e) {
				return
			}
		}
	}
}

// CommentedText returns the text of a cluster.toml whose comments have addresses that its values lack, or else nil.
func CommentedText(file string) []byte {
	b := Load(file)
	if b == nil || !slices.ContainsFunc(b.entries, func(e entry) bool { return e.hasOwn() }) {
		return nil
	}
	text, _ := fsutil.Read(file) // like Load, it leaves the error to the caller's own read
	return text
}

// Strip removes a party's own addresses from a file that it has saved, so that a replica can use the file.
func Strip(file string) error {
	b := Load(file)
	if b == nil || !slices.ContainsFunc(b.entries, func(e entry) bool { return e.hasOwn() }) {
		return nil
	}
	c, err := config.LoadCluster(file)
	if err != nil {
		return err
	}
	return fsutil.Replace(file, b.Announced(c).Encode())
}

// Rewrite puts the party's addresses into the text of a cluster.toml. It edits lines, because the text may have
// settings of a later version. A text with an unusual layout is returned unchanged.
func (b *Book) Rewrite(text []byte) []byte {
	if b == nil {
		return text
	}
	given, _ := config.ParseCluster(config.ClusterFile, text)
	b = New(given, b) // a copy that no connection changes
	announced := b.Announced(given)
	want := withAddresses(&announced, func(r config.Replica) string {
		e := b.lookup(r.PublicKey, r.ClientAddress)
		return e.preferred()
	})
	var out []byte
	for line, e := range b.lines(text) {
		if e != nil {
			r, _ := want.Replica(e.ID)
			line = e.setting(r.ClientAddress)
		}
		out = append(out, line...)
	}
	got, _ := config.ParseCluster(config.ClusterFile, out)
	same := func(a, b config.Replica) bool { return a.ClientAddress == b.ClientAddress }
	if !slices.EqualFunc(got.Replicas, want.Replicas, same) {
		return text
	}
	return out
}

// setting returns the line for one of the entry's addresses.
func (e *entry) setting(address string) string {
	switch {
	case !e.hasOwn():
		return fmt.Sprintf("clients = %q\n", address)
	case address == e.own:
		return fmt.Sprintf(ownFormat, address, e.state, e.ClientAddress)
	}
	return fmt.Sprintf(displacedFormat, address, e.ClientAddress, e.own)
}
