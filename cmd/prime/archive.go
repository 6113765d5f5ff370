package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/ops/keyarchive"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// archiveCmd is prime archive.
type archiveCmd struct {
	Dir      string `placeholder:"DIR" help:"Replica directory to save. The replica may be running."`
	From     string `placeholder:"FILE|-" help:"Key archive to verify or edit, instead of --dir."`
	Trusted  string `placeholder:"DIR" help:"Directory with the current cluster.toml and operators.toml."`
	Node     string `placeholder:"FILE" help:"Store this file as node.toml."`
	Topology string `placeholder:"FILE" help:"Store this file as topology.toml."`
	JSON     bool   `name:"json" help:"Print the result as JSON."`

	File string `arg:"" optional:"" help:"Archive to write, or - for standard output. Omit it to verify only."`
}

// Help is shown below the flags.
func (*archiveCmd) Help() string {
	return `A key archive is a tar file with a replica's identity key and settings, and no state. After a lost disk,
prime recover --archive rebuilds the data directory from it. It stays valid across reconfigurations and session key
rotations. Keep it as secret as replica.key. The command replaces no file except that of --from.

With --trusted, the keys must be those of a member of that cluster. The settings and a key's device cannot be verified,
so the command prints them for review. Save the archive when the replica is new, because an intruder could alter
them later. After an edit of node.toml, use --node instead of saving again.

Examples:
  prime archive --dir /var/lib/prime/r2 r2-keys.tar
  prime archive --from r2-keys.tar --trusted plant-7
  prime archive --from r2-keys.tar --trusted plant-7 --node node.toml r2-keys.tar`
}

// archived is the output with --json.
type archived struct {
	Replica  int      `json:"replica"`
	Cluster  string   `json:"cluster"`
	Epoch    uint32   `json:"epoch"`
	App      string   `json:"app"`
	Device   string   `json:"device,omitempty"`
	Settings []string `json:"settings"`
	Files    []string `json:"files"`
	File     string   `json:"file,omitempty"`
}

func (c *archiveCmd) checkFlags(g *globals) error {
	out, isFile := g.out.(*os.File)
	switch {
	case (c.Dir == "") == (c.From == ""):
		return errors.New("specify either --dir to save a replica's keys, or --from to verify or edit an archive")
	case c.From != "" && c.Trusted == "":
		return errors.New("--from: " + needsTrusted)
	case c.File == "" && (c.Dir != "" || c.Node != "" || c.Topology != ""):
		return errors.New("no archive to write; add its name as the last argument")
	case c.File == "-" && c.JSON:
		return errors.New("--json: the archive needs standard output; omit --json, or name a file")
	case c.File == "-" && isFile && term.IsTerminal(int(out.Fd())):
		return errors.New("cannot print a private key to a terminal; name a file, or use a pipe")
	}
	return nil
}

const needsTrusted = "the archive's own configuration may be outdated or forged; add --trusted with a directory that " +
	"has the current cluster.toml and operators.toml"

// Run reads, verifies and writes the archive.
func (c *archiveCmd) Run(g *globals) error {
	err := c.checkFlags(g)
	if err != nil {
		return usageError(err)
	}
	var files keyarchive.Files
	if c.Dir != "" {
		files, err = keyarchive.ReadDir(c.Dir)
	} else {
		files, err = keyarchive.Read(c.From, g.in)
	}
	if err != nil {
		return err
	}
	if c.Node != "" {
		if err := files.ReplaceNode(c.Node); err != nil {
			return usageError(fmt.Errorf("--node: %w; correct the path", err))
		}
	}
	if c.Topology != "" {
		if err := files.Replace(topology.FileName, c.Topology); err != nil {
			return usageError(fmt.Errorf("--topology: %w; correct the path", err))
		}
	}
	a, err := verifyArchive(g, files, cmp.Or(c.Trusted, c.Dir))
	if err != nil {
		return err
	}
	if err := c.write(g, a); err != nil {
		return err
	}
	return c.print(g, a)
}

func verifyArchive(g *globals, files keyarchive.Files, trusted string) (*keyarchive.Archive, error) {
	a, err := files.Verify(trusted)
	if err != nil {
		return nil, err
	}
	for _, warning := range a.Warnings {
		fmt.Fprintln(g.err, "warning:", warning)
	}
	return a, nil
}

// write replaces only the archive that was read, and only if no file is lost.
func (c *archiveCmd) write(g *globals, a *keyarchive.Archive) error {
	data, err := a.Encode()
	if err != nil || c.File == "" {
		return err
	}
	writeTo := func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}
	if c.File == "-" {
		if out, ok := g.out.(*os.File); ok {
			if info, err := out.Stat(); err == nil && info.Mode().IsRegular() {
				_ = out.Chmod(0o600) // the shell has created it; some file systems have no modes
			}
		}
		return writeTo(g.out)
	}
	target, _ := vfs.EvalSymlinks(c.File) // empty if there is no such file
	if from, _ := vfs.EvalSymlinks(c.From); c.From != "" && c.From != "-" && target != "" && from == target {
		if a.Partial {
			return &config.Problem{File: c.File, What: "it has other files, which the new archive would omit",
				Remedy: "write the new archive under another name"}
		}
		return vfs.WriteDurably(target, writeTo)
	}
	err = fsutil.WriteNew(c.File, data, 0o600|vfs.KeepOwner)
	if errors.Is(err, fs.ErrExist) {
		return &config.Problem{File: c.File, What: "it exists already, and was left unchanged",
			Remedy: "move it away, or choose another name"}
	}
	return err
}

func (c *archiveCmd) print(g *globals, a *keyarchive.Archive) error {
	cfg := a.Config
	r := archived{Replica: cfg.Node.ID, Cluster: cfg.Cluster.Name, Epoch: cfg.Cluster.Epoch, App: cfg.Node.App.Kind,
		Settings: a.Settings(), Files: a.Names(), File: c.File, Device: a.Device()}
	if c.JSON {
		return g.printJSON(r)
	}
	out := g.out
	if c.File == "-" {
		out = g.err
	}
	if c.Trusted != "" {
		key := "the identity key"
		if r.Device != "" {
			key = "only the public half of the identity key"
		}
		fmt.Fprintf(out, "verified %s of r%d for epoch %d of cluster %s\n", key, r.Replica, r.Epoch, r.Cluster)
	}
	if c.File != "-" || c.Trusted != "" { // the receiving command of a pipe prints them
		printUnverified(out, a)
	}
	if c.File != "" && c.File != "-" {
		fmt.Fprintf(out, "wrote %s with %s of r%d; keep it secret, and away from the replicas' machines\n", c.File,
			strings.Join(r.Files, ", "), r.Replica)
	}
	return nil
}

func printUnverified(out io.Writer, a *keyarchive.Archive) {
	fmt.Fprintf(out, "review the settings, which cannot be verified:\n  %s\n", strings.Join(a.Settings(), "\n  "))
	if device := a.Device(); device != "" {
		fmt.Fprintf(out, "  the identity key is in %s\n", device)
	}
}
