package simulate

import (
	"fmt"
	"io"
	"strings"
	"time"
)

// defaultSeedTimeout is the default of --seed-timeout.
const defaultSeedTimeout = 10 * time.Minute

// flagUse is a flag, and whether it differs from its default.
type flagUse struct {
	name string
	set  bool
}

// warnIgnored names the flags that the chosen mode neither uses nor refuses. Earlier releases accepted them, so they
// are not an error.
func (c *Command) warnIgnored(w io.Writer) {
	soak := []flagUse{{"--long", c.Long != 0}, {"--delivered", c.Delivered}}
	if c.Experiment != "" {
		warnUnused(w, "with --experiment", append(soak, []flagUse{
			{"--real-signatures", c.RealSignatures}, {"--disks", c.Disks}, {"--upgrade", c.Upgrade != ""},
			{"--seed-timeout", c.SeedTimeout != defaultSeedTimeout}, {"--for", c.For != 0}, {"--trace", c.Trace},
			{"--attack", len(c.Attack) > 0}, {"--epochs", c.Epochs}, {"--resets", c.Resets},
		}...))
		return
	}
	warnUnused(w, "without --experiment", []flagUse{
		{"--replicas", len(c.Replicas) > 0}, {"--clients", len(c.Clients) > 0}, {"--auth", c.Auth != "replica"},
		{"--cores", c.Cores != 0}, {"--propose", c.Propose != 0}, {"--datagrams", c.Datagrams},
		{"--plot", c.Plot != ""},
	})
	if c.Epochs || c.Resets {
		warnUnused(w, "with --epochs or --resets", soak)
	}
}

func warnUnused(w io.Writer, mode string, flags []flagUse) {
	var names []string
	for _, f := range flags {
		if f.set {
			names = append(names, f.name)
		}
	}
	if len(names) > 0 {
		fmt.Fprintf(w, "warning: %s: no effect %s\n", strings.Join(names, ", "), mode)
	}
}
