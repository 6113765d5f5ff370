package main

import (
	"strings"
	"testing"
	"time"

	"github.com/alecthomas/kong"

	"github.com/primebft/prime/cmd/internal/commandline"
)

func TestOnlyAnExplicitTimeoutLimitsTheWholeBackup(t *testing.T) {
	for args, want := range map[string]time.Duration{
		"backup --dir d file":                    0,
		"backup take --dir d file":               0,
		"backup --timeout 3h --dir d file":       3 * time.Hour, // equal to the default
		"backup take --dir d file --timeout=10m": 10 * time.Minute,
	} {
		var c cli
		parser := kong.Must(&c, kong.NoDefaultHelp(), kong.Bind(new(commandline.Invocation)))
		line, err := parser.Parse(strings.Fields(args))
		if err != nil {
			t.Fatalf("prime %s: %v", args, err)
		}
		if got := c.Backup.Take.explicitTimeout(line); got != want {
			t.Errorf("prime %s: the time limit is %v, want %v", args, got, want)
		}
	}
}
