// Package bundle creates support bundles: the replicas' status and settings, the end of their logs, and facts about
// their machines. A bundle contains no keys and no updates.
package bundle

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"time"
)

// Options is what goes into a report.
type Options struct {
	Name     string    // of the folder in the archive
	Version  string    // of the program that packs it
	Overview []byte    // how all replicas are, for people
	Replicas []Replica // those whose folders are here
	Dirs     []string  // where keys may be, whose texts must not be in the report: the folders, and that of the cluster
	Known    []string  // hosts of replicas, which may be named
	Clients  bool      // the addresses of others may be named, too
}

// Replica is one whose folder is here.
type Replica struct {
	Name   string // r1, and so on
	Dir    string
	Status []byte // what it says of itself, as JSON; empty: it does not run
	Log    string // the file with its log; empty: the system's journal has it

	Metrics   []byte // of one that runs
	NoMetrics error  // why there are none
}

// File is what was packed.
type File struct {
	Name string `json:"name"`
	Size int    `json:"size"`
}

// Contents is what a report has, and what it lacks.
type Contents struct {
	Files   []File   `json:"files"`
	Missing []string `json:"missing"` // and why; never nil
}

// mostText is how much there is at most of each text: the end of a log counts.
const mostText = 2 << 20

// archive is a report that is being written.
type archive struct {
	Contents
	tar    *tar.Writer
	folder string
	now    time.Time
	filter *filter
}

// Write packs a report. It is whole even if some of what it should have cannot be read: Contents says so.
func Write(ctx context.Context, out io.Writer, o *Options) (*Contents, error) {
	zip := gzip.NewWriter(out)
	a := &archive{tar: tar.NewWriter(zip), folder: o.Name, now: time.Now(), filter: newFilter(o)}
	a.Missing = []string{}
	a.text("overview.txt", redactLines(o.Overview))
	a.text("machine.txt", machine(o.Dirs))
	for i := range o.Replicas {
		a.replica(ctx, &o.Replicas[i])
	}
	a.text("README.txt", a.readme(o))
	return &a.Contents, errors.Join(a.failed(), a.tar.Close(), zip.Close())
}

// text adds a text in which others may be named.
func (a *archive) text(name string, text []byte) { a.add(name, a.filter.addresses(end(text))) }

// add adds a text without keys.
func (a *archive) add(name string, text []byte) {
	text = a.filter.keys(text)
	err := a.tar.WriteHeader(&tar.Header{Name: path.Join(a.folder, name), Mode: 0o600, Size: int64(len(text)),
		ModTime: a.now, Typeflag: tar.TypeReg})
	if err == nil {
		_, err = a.tar.Write(text)
	}
	if err == nil { // else Close says what is wrong
		a.Files = append(a.Files, File{name, len(text)})
	}
}

// failed is an error of the writer, which keeps the first one.
func (a *archive) failed() error { return a.tar.Flush() }

// lacks notes what could not be packed.
func (a *archive) lacks(what string, why error) {
	a.Missing = append(a.Missing, fmt.Sprintf("%s: %v", what, why))
}

// end is the last part of a text that is too long, from the beginning of a line on.
func end(text []byte) []byte {
	if len(text) <= mostText {
		return text
	}
	text = text[len(text)-mostText:]
	_, rest, _ := bytes.Cut(text, []byte("\n"))
	return rest
}

// readme says what there is.
func (a *archive) readme(o *Options) []byte {
	var text strings.Builder
	fmt.Fprintf(&text, "Support bundle created by prime report, version %s, at %s.\n\n",
		o.Version, a.now.UTC().Format(time.RFC3339))
	text.WriteString("Left out: private keys, updates and their results, the application's state, and the\n" +
		"texts of panics and of the application's errors, which are marked " + removed + ".\n")
	if !o.Clients {
		text.WriteString("Addresses that are not those of replicas are replaced by address-1, address-2 and so on.\n")
	}
	text.WriteString("Included: settings, public keys, and the addresses of replicas. Review the bundle before you " +
		"share it.\n\n")
	for _, f := range a.Files {
		fmt.Fprintf(&text, "%8d  %s\n", f.Size, f.Name)
	}
	for i, m := range a.Missing {
		if i == 0 {
			text.WriteString("\nCould not be collected:\n")
		}
		text.WriteString(m + "\n")
	}
	return []byte(text.String())
}
