package main

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/alecthomas/kong"

	"github.com/primebft/prime/cmd/internal/runcmd"
	"github.com/primebft/prime/cmd/prime-classic/internal/defs"
)

// attackFlags are the C daemon's flags for experiments.
type attackFlags struct {
	Delay        attackFlag `short:"d" placeholder:"USEC SEC" help:"Attack: as leader, add USEC of delay every SEC."`
	Inconsistent attackFlag `short:"a" placeholder:"TYPE SEC" help:"Attack: after SEC as leader, send bad proposals."`
}

// attackFlag takes two arguments. The period is 0 if the flag is absent.
type attackFlag struct {
	number int
	period time.Duration
}

// Decode implements kong.MapperValue.
func (f *attackFlag) Decode(ctx *kong.DecodeContext) error {
	number, err := strconv.ParseUint(ctx.Scan.Pop().String(), 10, 31)
	period, ok := defs.Seconds(ctx.Scan.Pop().String())
	if err != nil || !ok || period == 0 {
		return errors.New("expected a whole number and a positive time of at most 86400 seconds, as in -d 1000 5 or -a 2 30")
	}
	*f = attackFlag{int(number), period}
	return nil
}

// attack returns the attack of server id in a cluster that tolerates f faults, and warns about each part of it.
func (a attackFlags) attack(warnings io.Writer, d defs.File, id, f int) (attack runcmd.Attack) {
	warn := func(cause, format string, args ...any) {
		fmt.Fprintf(warnings, "warning: this server runs an attack (%s): %s; use it only for experiments\n", cause,
			fmt.Sprintf(format, args...))
	}
	if d.DelayAttack {
		attack.Delay, attack.Hold = true, d.DelayTarget
		warn("DELAY_ATTACK in "+d.Name, "as leader, it delays proposals by %v and sends each to one server", attack.Hold)
	}
	if a.Delay.period > 0 {
		attack.Delay, attack.Step, attack.Every = true, time.Duration(a.Delay.number)*time.Microsecond, a.Delay.period
		warn("-d", "as leader, it delays proposals by %v more every %v", attack.Step, attack.Every)
	}
	if a.Inconsistent.period > 0 {
		attack.Inconsistent, attack.After = a.Inconsistent.number, a.Inconsistent.period
		warn("-a", "after %v as leader, it sends inconsistent proposals, and may be blacklisted", attack.After)
	}
	if d.ReconAttack && id <= f {
		attack.Reconciliation = true
		warn("RECON_ATTACK in "+d.Name, "it hides its requests from f correct servers, which forces reconciliation")
	} else if d.ReconAttack {
		fmt.Fprintf(warnings, "warning: %s sets RECON_ATTACK, which only the first f=%d servers run\n", d.Name, f)
	}
	return attack
}
