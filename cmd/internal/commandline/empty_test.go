package commandline

import (
	"io"
	"strings"
	"testing"
)

type emptyFlags struct {
	Out     string
	Add     []string
	Yes     bool
	Preset  string   `enum:"lan," default:""`
	Payload *string  `emptyok:""`
	Rest    []string `arg:"" optional:"" emptyok:""`
	ran     bool
}

func (f *emptyFlags) Run() error {
	f.ran = true
	return nil
}

func TestEmptyFlagValues(t *testing.T) {
	const refusal = ": the value is empty, perhaps from an unset shell variable; specify a value, or omit the flag\n"
	for line, refused := range map[string]string{ // _ is an empty argument
		"own --out _ --yes":         "--out",
		"own --out= --yes":          "--out",
		"own a --out _ b":           "--out",
		"own --add a --add _":       "--add",
		"own --out _ --out a":       "--out",
		"own --out a= --yes _":      "",
		"own --out=a _ --yes b":     "",
		"own --yes -- --out=":       "",
		"own --preset= --payload _": "",
		"etcd --out= --add _":       "",
	} {
		var commands struct {
			Own  emptyFlags `cmd:""`
			Etcd emptyFlags `cmd:"" emptyok:""`
		}
		var out strings.Builder
		args := strings.Split(strings.ReplaceAll(line, "_", ""), " ")
		code := Run(New(t.Context(), nil, io.Discard, &out), &commands, args)
		ran := commands.Own.ran || commands.Etcd.ran
		if refused == "" && (code != ExitDone || !ran) ||
			refused != "" && (code != ExitUsage || ran || !strings.HasSuffix(out.String(), refused+refusal)) {
			t.Errorf("%s: exit %d, ran %t: %s", line, code, ran, &out)
		}
	}
}
