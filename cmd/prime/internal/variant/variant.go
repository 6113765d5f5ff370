// Package variant is prime variant: it builds the program with a code layout of its own, and compares layouts.
package variant

import (
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/ops/variant"
)

// Command is prime variant.
type Command struct {
	Source  string  `placeholder:"DIR" help:"Directory with Prime's source code. It may have local changes."`
	Out     string  `placeholder:"FILE" help:"Binary to create. Only its owner can read and run it."`
	Classic bool    `help:"Build prime-classic instead of prime."`
	Seed    *uint64 `placeholder:"N" help:"Rebuild the variant with this seed. Default: a new random seed."`
	Compare string  `placeholder:"FILE" help:"Compare with this binary instead of an unseeded build."`
	Program string  `arg:"" optional:"" help:"With --compare and without --source: the second binary."`
	JSON    bool    `name:"json" help:"Print the report as JSON."`
}

// Help is shown below the flags.
func (*Command) Help() string {
	return `Each seed links the functions in a different order, so an exploit that relies on code addresses works
against only one variant. The same seed, revision and Go version produce an identical binary. Keep both the seed and
the binary secret, because either reveals the layout. docs/security/threat-model.md describes what variants protect
against.

Example:
  prime variant --source . --out prime-r1
  prime variant --compare prime-r1 prime-r2`
}

// comparisonView is how much the layouts of two programs differ.
type comparisonView struct {
	Program string `json:"program"`
	With    string `json:"compared_with"` // a file, or "plain"
	variant.Difference
}

// variantView is a variant that was built.
type variantView struct {
	Seed     uint64 `json:"seed"`
	Revision string `json:"revision"`
	Modified bool   `json:"modified"`
	Go       string `json:"go"`
	OS       string `json:"os"`
	Arch     string `json:"arch"`
	comparisonView
}

// unseeded is what a variant is compared with unless a file is named.
const unseeded = "plain"

// Run builds, or only compares.
func (c *Command) Run(on *commandline.Invocation) error {
	if err := c.check(); err != nil {
		return commandline.UsageError(err)
	}
	var other variant.Layout
	if c.Compare != "" { // before minutes go into a build
		var err error
		if other, err = variant.ReadLayout(c.Compare); err != nil {
			return fmt.Errorf("--compare: %w", err)
		}
	}
	if c.Source != "" {
		return c.build(on, other)
	}
	// The first of the two is --compare: it is the one that was written first.
	second, err := variant.ReadLayout(c.Program)
	if err != nil {
		return err
	}
	v := comparisonView{Program: c.Compare, With: c.Program, Difference: variant.Compare(other, second)}
	if c.JSON {
		return on.PrintJSON(v)
	}
	return v.print(on.Out)
}

// check judges the flags.
func (c *Command) check() error {
	switch {
	case c.Source == "" && (c.Out != "" || c.Seed != nil || c.Classic):
		return errors.New("--source is missing; specify the directory with Prime's source code")
	case c.Source == "" && (c.Compare == "" || c.Program == ""):
		return errors.New(
			"specify --source DIR --out FILE to build a variant, or --compare FILE FILE to compare two binaries")
	case c.Source != "" && c.Program != "":
		return fmt.Errorf("%s: unexpected argument; with --source, name binaries only with --out and --compare", c.Program)
	case c.Source != "" && c.Out == "":
		return errors.New("--out is missing; specify the binary to create")
	case c.Seed != nil && (*c.Seed == 0 || *c.Seed > variant.MaxSeed):
		return fmt.Errorf("--seed %d: must be from 1 to %d", *c.Seed, uint64(variant.MaxSeed))
	case c.Out != "":
		return replaceable(c.Out)
	}
	return nil
}

// replaceable keeps a slip of the hand from replacing something else than a program.
func replaceable(path string) error {
	_, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		_, err = buildinfo.ReadFile(path)
	}
	if err != nil {
		return fmt.Errorf("--out: %s exists and is not a Go binary; choose another name", path)
	}
	return nil
}

// build makes the variant, and unless there is something else to compare it with, the same program without a seed.
func (c *Command) build(on *commandline.Invocation, other variant.Layout) error {
	say := func(line string) { fmt.Fprintln(on.Err, line) }
	program := "prime"
	if c.Classic {
		program = "prime-classic"
	}
	tree, err := variant.Open(on.Context, c.Source, filepath.Join("cmd", program), say)
	if err != nil {
		return commandline.Cause(on.Context, err)
	}
	v := variantView{Seed: variant.NewSeed(), Revision: "unknown", Modified: tree.Revision.Modified, Go: tree.Go,
		OS: tree.OS, Arch: tree.Arch, comparisonView: comparisonView{Program: c.Out, With: c.Compare}}
	if c.Seed != nil {
		v.Seed = *c.Seed
	}
	if tree.Revision.Hash == "" {
		say("the revision is unknown: " + tree.Revision.Why)
	} else {
		v.Revision = tree.Revision.Hash
	}
	if v.Modified {
		say("the source is revision " + v.Revision + " with changes: keep them if you want to build this variant again")
	}
	// Nobody else can read the program while it is made, and it is whole when it appears.
	dir, err := os.MkdirTemp(filepath.Dir(c.Out), ".variant-")
	if err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	defer os.RemoveAll(dir)
	if c.Compare == "" {
		v.With = unseeded
		say("building Prime without a seed, to compare with")
		if other, err = layout(on, tree, filepath.Join(dir, unseeded), 0); err != nil {
			return err
		}
	}
	say("building the variant")
	made := filepath.Join(dir, "prime")
	mine, err := layout(on, tree, made, v.Seed)
	if err != nil {
		return err
	}
	if err := os.Chmod(made, 0o700); err != nil {
		return err
	}
	if err := os.Rename(made, c.Out); err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	v.Difference = variant.Compare(mine, other)
	if c.JSON {
		return on.PrintJSON(v)
	}
	return v.print(on.Out)
}

// layout builds a program and reads its layout.
func layout(on *commandline.Invocation, tree *variant.Tree, path string, seed uint64) (variant.Layout, error) {
	texts := map[string]string{}
	if seed != 0 {
		texts["main.seed"] = strconv.FormatUint(seed, 10)
	}
	if tree.Revision.Hash != "" {
		texts["github.com/primebft/prime/internal/sys/build.revision"] = tree.Revision.Hash
		texts["github.com/primebft/prime/internal/sys/build.modified"] = strconv.FormatBool(tree.Revision.Modified)
	}
	if err := tree.Build(on.Context, path, seed, texts); err != nil {
		return variant.Layout{}, commandline.Cause(on.Context, err)
	}
	return variant.ReadLayout(path)
}

func (v variantView) print(out io.Writer) error {
	changed := ""
	if v.Modified {
		changed = " (modified)"
	}
	_, err := fmt.Fprintf(out, "%s\nseed %d\nrevision %s%s\n%s %s/%s\n\n",
		v.Program, v.Seed, v.Revision, changed, v.Go, v.OS, v.Arch)
	return errors.Join(err, v.comparisonView.print(out))
}

func (v comparisonView) print(out io.Writer) error {
	with := v.With
	if with == unseeded {
		with = "a build without a seed"
	}
	_, err := fmt.Fprintf(out, `Compared with %s, places counted from where the code begins:
  functions at the same place      %s of %d
  longest run in the same order    %d
  16 bytes of code at their place  %s
  code begins at                   %#x, the other's at %#x
`, with, share(v.SamePlace, v.Functions), v.Functions, v.LongestRun, share(v.SameWindow, v.Windows),
		v.Start, v.OtherStart)
	return err
}

// share is part of a whole in per cent.
func share(part, whole int) string {
	return fmt.Sprintf("%.3f %%", 100*float64(part)/float64(max(whole, 1)))
}
