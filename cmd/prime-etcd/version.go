package main

import (
	"fmt"
	"io"
	"runtime"

	"github.com/alecthomas/kong"
	"go.etcd.io/etcd/api/v3/version"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/build"
)

// versionCmd is prime-etcd version.
type versionCmd struct {
	JSON bool `name:"json" help:"Print the result as JSON."`
}

// Help is shown below the flags.
func (*versionCmd) Help() string {
	return `Example:
  prime-etcd version --json`
}

// versionView is what a build knows of itself.
type versionView struct {
	Version  string `json:"version"`
	Revision string `json:"revision"`
	Modified bool   `json:"modified"` // built from a tree that differs from the revision
	Etcd     string `json:"etcd"`
	Store    int    `json:"store"` // the newest store version
	Wire     int    `json:"wire"`
	Go       string `json:"go"`
	OS       string `json:"os"`
	Arch     string `json:"arch"`
	Minimal  bool   `json:"minimal"` // built with the tag prime_minimal
}

// Run prints the version.
func (c *versionCmd) Run(on *commandline.Invocation) error {
	if c.JSON {
		return on.PrintJSON(buildVersion())
	}
	return buildVersion().print(on.Out)
}

func buildVersion() versionView {
	known := build.Known()
	return versionView{Version: known.Version, Revision: known.Revision, Modified: known.Modified,
		Etcd: version.Version, Wire: wire.Version, Go: runtime.Version(), OS: runtime.GOOS, Arch: runtime.GOARCH,
		Store: store.NewestVersion, Minimal: build.Minimal}
}

func (v versionView) print(out io.Writer) error {
	changed := ""
	if v.Modified {
		changed = " (modified)"
	}
	_, err := fmt.Fprintf(out, "%s %s\nrevision %s%s\nstore and API of etcd %s\nstore versions 0 to %d\n"+
		"wire version %d\n%s %s/%s\n", name, v.Version, v.Revision, changed, v.Etcd, v.Store, v.Wire, v.Go, v.OS, v.Arch)
	if err == nil && v.Minimal {
		_, err = fmt.Fprintln(out, "minimal build")
	}
	return err
}

// versionFlag is prime-etcd --version, which is how etcd is asked.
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
