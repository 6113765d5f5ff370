// Package build knows which Prime this is: its version, which is written here and nowhere else, and the revision that
// it was built from.
package build

import (
	"regexp"
	"runtime/debug"
	"sync"
)

// Version is that of this source, as semantic versions have it; the newest heading of CHANGELOG.md names it, too. It is
// not taken from a tag: a tag that is set later must not change what a revision is built to. Between releases it is the
// next one with "-dev". The major version must stay 1, because the module's path has no /vN suffix.
const Version = "1.10.0"

const module = "github.com/primebft/prime"

// Set by the linker (-ldflags "-X github.com/primebft/prime/internal/sys/build.revision=…") for builds in which the go
// command notes no revision.
var (
	revision = ""
	modified = "" // "true" if the source differed from the revision
)

// Info is what a program knows of the Prime in it.
type Info struct {
	Version  string
	Revision string // the whole hash, the beginning of it, or a tag; "unknown" if the build did not say
	Modified bool   // the source differed from the revision
}

// Known is what this program knows of the Prime in it.
func Known() Info { return known() }

var known = sync.OnceValue(func() Info {
	info, _ := debug.ReadBuildInfo()
	return describe(info, revision, modified == "true")
})

// String is the version with the revision behind it, for operators who compare replicas.
func (i Info) String() string {
	text := i.Version
	if i.Revision != "unknown" {
		text += "+" + i.Revision[:min(len(i.Revision), 12)]
	}
	if i.Modified {
		text += ".modified"
	}
	return text
}

// pseudoVersion is a module version that the go command made of a revision without a tag: it ends in the revision's
// time and hash.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})(\+[0-9A-Za-z.-]+)?$`)

// describe asks the linker's flags first, then the build's own record, which may be nil. Where Prime was downloaded as
// a module there is no version control: the module's version then names the revision, by its hash or as a tag.
func describe(info *debug.BuildInfo, revision string, modified bool) Info {
	i := Info{Version: Version, Revision: revision, Modified: modified}
	if info != nil && revision == "" {
		i.Revision, i.Modified = recorded(info)
	}
	if i.Revision == "" {
		i.Revision = "unknown"
	}
	return i
}

// recorded is what the go command wrote into the program.
func recorded(info *debug.BuildInfo) (revision string, modified bool) {
	prime := info.Main
	for _, m := range info.Deps {
		if m.Path == module {
			prime = *m
		}
	}
	if prime.Path == info.Main.Path { // the revision is that of the main module
		for _, s := range info.Settings {
			switch s.Key {
			case "vcs.revision":
				revision = s.Value
			case "vcs.modified":
				modified = s.Value == "true"
			}
		}
	}
	if m := pseudoVersion.FindStringSubmatch(prime.Version); revision == "" && m != nil {
		revision = m[1]
	} else if revision == "" && prime.Sum != "" { // a version that was downloaded
		revision = prime.Version
	}
	return revision, modified
}
