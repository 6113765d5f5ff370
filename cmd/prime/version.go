package main

import (
	"fmt"
	"io"
	"runtime"
	"strconv"

	"github.com/alecthomas/kong"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/build"
)

// seed is of the program's layout. prime variant sets and chose it: never tell it to the network or a log.
var seed = ""

// versionCmd is prime version.
type versionCmd struct {
	JSON bool `name:"json" help:"Print the result as JSON."`
}

// Help is shown below the flags.
func (*versionCmd) Help() string {
	return `Replicas with different wire versions refuse to connect to each other. The other fields may differ between
replicas.

Example:
  prime version --json`
}

// versionView is what a build knows of itself.
type versionView struct {
	Version  string `json:"version"`
	Revision string `json:"revision"`
	Modified bool   `json:"modified"` // built from a tree that differs from the revision
	Seed     uint64 `json:"seed"`     // of a variant's layout; 0: laid out as the toolchain does it
	Wire     int    `json:"wire"`
	Go       string `json:"go"`
	OS       string `json:"os"`
	Arch     string `json:"arch"`
	Minimal  bool   `json:"minimal"` // built with the tag prime_minimal
}

// Run prints the version.
func (c *versionCmd) Run(g *globals) error {
	v := buildVersion()
	if c.JSON {
		return g.printJSON(v)
	}
	return v.print(g.out)
}

func (v versionView) print(out io.Writer) error {
	changed := ""
	if v.Modified {
		changed = " (modified)"
	}
	variant := ""
	if v.Seed != 0 {
		variant = fmt.Sprintf("variant with seed %d\n", v.Seed)
	}
	_, err := fmt.Fprintf(out, "prime %s\nrevision %s%s\n%swire version %d\n%s %s/%s\n",
		v.Version, v.Revision, changed, variant, v.Wire, v.Go, v.OS, v.Arch)
	if err == nil && v.Minimal {
		_, err = fmt.Fprintln(out, "minimal build")
	}
	return err
}

// versionFlag is prime --version, which people try before they find prime version.
type versionFlag bool

// BeforeReset is called by the parser when the flag is seen, before it looks for what is missing.
func (versionFlag) BeforeReset(command *kong.Context) error {
	if err := buildVersion().print(command.Stdout); err != nil {
		return err
	}
	return commandline.ErrShown
}

// IsBool tells the parser that the flag takes no value.
func (versionFlag) IsBool() bool { return true }

// buildVersion is what this program knows of itself.
func buildVersion() versionView {
	known := build.Known()
	v := versionView{Version: known.Version, Revision: known.Revision, Modified: known.Modified, Wire: wire.Version,
		Go: runtime.Version(), OS: runtime.GOOS, Arch: runtime.GOARCH,
		Minimal: build.Minimal}
	v.Seed, _ = strconv.ParseUint(seed, 10, 64) // 0 if there is none
	return v
}
