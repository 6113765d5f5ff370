package commandline

import (
	"cmp"
	"errors"
	"fmt"
	"runtime/pprof"
	"strconv"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/vfs"
)

// HelpFlag prints help and ends the command, without the process.
type HelpFlag bool

// BeforeReset is called by the parser when the flag is seen, before it looks for what is missing.
func (HelpFlag) BeforeReset(command *kong.Context) error {
	if err := command.PrintUsage(false); err != nil {
		return err
	}
	return ErrShown
}

// IsBool tells the parser that the flag takes no value.
func (HelpFlag) IsBool() bool { return true }

// LogLevel is the flag that says what is logged: debug, info, warn or error.
type LogLevel string

// AfterApply is called by the parser when it knows the level.
func (l LogLevel) AfterApply(on *Invocation) error { return on.Level.UnmarshalText([]byte(l)) }

// Profiling is a hidden flag of commands that are worth profiling.
type Profiling struct {
	CPUProfile string `name:"cpuprofile" hidden:"" help:"Write a CPU profile of the whole run to this file."`
}

// StartProfile begins the profile, if one is wanted; the result ends it.
func (f Profiling) StartProfile() (stop func(), err error) {
	if f.CPUProfile == "" {
		return func() {}, nil
	}
	file, err := vfs.Create(f.CPUProfile)
	if err != nil {
		return nil, UsageError(fmt.Errorf("--cpuprofile: %w", err))
	}
	if err := pprof.StartCPUProfile(file); err != nil {
		_ = file.Close()
		return nil, err
	}
	return func() {
		pprof.StopCPUProfile()
		_ = file.Close()
	}, nil
}

// Group is the group that flags ask for: by its number of replicas, or by how many may be compromised (f) and how many
// more unavailable (k). Without any it has 4.
func Group(replicas int, f, k *int) (group.Group, error) {
	if f == nil && k == nil {
		g, err := group.ForSize(cmp.Or(replicas, 4))
		if err != nil {
			return g, UsageError(fmt.Errorf("--replicas: %w", err))
		}
		return g, nil
	}
	if replicas != 0 {
		return group.Group{}, UsageError(errors.New(
			"--replicas and --f, --k: specify either the number of replicas or the faults to tolerate, not both"))
	}
	compromised, unavailable := 1, 0
	if f != nil {
		compromised = *f
	}
	if k != nil {
		unavailable = *k
	}
	g, err := group.New(compromised, unavailable)
	if err != nil {
		return g, UsageError(fmt.Errorf("--f, --k: %w", err))
	}
	return g, nil
}

// ByteSize is a number of bytes as people write it.
type ByteSize int64

// UnmarshalText reads a number, or one with KiB, MiB or GiB behind it.
func (s *ByteSize) UnmarshalText(text []byte) error {
	digits, unit := string(text), int64(1)
	for i, name := range []string{"KiB", "MiB", "GiB"} {
		if rest, ok := strings.CutSuffix(digits, name); ok {
			digits, unit = rest, 1<<(10*(i+1))
		}
	}
	n, err := strconv.ParseInt(strings.TrimSpace(digits), 10, 64)
	if err != nil || n < 1 || n > (1<<40)/unit {
		return fmt.Errorf("%q is not a valid size; use a value such as 64MiB or 1GiB, at most 1 TiB", text)
	}
	*s = ByteSize(n * unit)
	return nil
}
