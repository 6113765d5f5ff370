package bench

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/lab/bench/bulk"
	"github.com/primebft/prime/internal/lab/bench/stall"
	"github.com/primebft/prime/internal/sys/vfs"
)

// transferFlags are those of prime bench for state transfer.
type transferFlags struct {
	Transfer commandline.ByteSize `placeholder:"SIZE" help:"Measure the transfer of a checkpoint of this size, such as 1GiB, compared with a plain copy."`
	Strategy string               `enum:"all,latency,bandwidth" default:"all" help:"Has no effect."`
	Liars    string               `placeholder:"KIND" default:"all" help:"With --transfer: behaviours of f Byzantine replicas: none, wrong, digest, silent, slow (comma-separated) or all."`
	KillHalf bool                 `help:"With --transfer: also kill the receiver halfway, and let it resume."`
}

// options are what is measured.
func (c *transferFlags) options() (o bulk.Options, err error) {
	o.Bytes, o.Kill = int64(c.Transfer), c.KillHalf
	if c.Liars == "all" {
		o.Lies = bulk.Lies
		return o, nil
	}
	for _, word := range strings.Split(c.Liars, ",") {
		if !slices.Contains(bulk.Lies, bulk.Lie(word)) {
			return o, commandline.UsageError(fmt.Errorf("--liars %s: must be none, wrong, digest, silent, slow or all",
				word))
		}
		o.Lies = append(o.Lies, bulk.Lie(word))
	}
	return o, nil
}

// transfer measures state transfer. The files are in the folder in which the command runs: temporary folders may be memory.
func (c *Command) transfer(on *commandline.Invocation) (err error) {
	if c.Dir != "" || c.Floor || c.Table || c.WAN != "" || len(c.Attack) > 0 {
		return commandline.UsageError(errors.New(
			"--transfer starts its own processes; omit --dir, --floor, --table, --wan and --attack"))
	}
	o, err := c.transferFlags.options()
	if err != nil {
		return err
	}
	if o.Group, err = c.Group(); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if o.Detector, err = stall.Start(self, "stall-watch"); err != nil {
		return err
	}
	defer o.Detector.Close()
	dir, err := vfs.MkdirTemp(".", "prime-transfer-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, vfs.RemoveAll(dir)) }()
	o.Dir, o.Command, o.Rounds = filepath.Join(dir, "cluster"), []string{self, "bulk-node"}, c.Rounds
	o.Say = func(text string) { fmt.Fprintln(on.Err, text) }
	report, err := bulk.Run(on.Context, o)
	if err != nil {
		return err
	}
	if c.JSON {
		return on.PrintLine(report)
	}
	report.Print(on.Out)
	return nil
}

// BulkNode is a process of a transfer.
type BulkNode struct {
	Dir string `arg:"" help:"Directory of the member."`
	commandline.Profiling
}

// Run serves until standard input ends.
func (c *BulkNode) Run(on *commandline.Invocation) error {
	stop, err := c.StartProfile()
	if err != nil {
		return err
	}
	defer stop()
	return bulk.Serve(c.Dir, on.In, on.Out)
}
