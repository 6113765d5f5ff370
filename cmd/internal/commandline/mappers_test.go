package commandline

import (
	"io"
	"reflect"
	"strings"
	"testing"
	"time"
)

type values struct {
	Text     string
	Optional *string
	Files    []string `sep:"none"`
	Mbit     *int
	List     []string
	From     uint64
	Offset   int64
	Wait     time.Duration
	Rest     []string `arg:"" optional:""`
}

func (*values) Run() error { return nil }

func TestArgumentsKeepTheirValues(t *testing.T) {
	const latin1 = "M\xfcller"
	for line, want := range map[string]*values{
		"--text X --optional=X --files X X": {Text: latin1, Optional: new(latin1), Files: []string{latin1},
			Rest: []string{latin1}},
		`a,b c --list X,ü\,d --list=-e --files f,g`: {List: []string{latin1, "ü,d", "-e"}, Files: []string{"f,g"},
			Rest: []string{"a,b", "c"}},
		"--list":          nil,
		"--list --text=a": nil,
		"--mbit 0100 --from 09 --offset=-010 --text 007": {Mbit: new(100), From: 9, Offset: -10, Text: "007"},
		"--mbit 00 --from 0x10 --wait 1s":                {Mbit: new(0), From: 16, Wait: time.Second},
		"--from=-01":                                     nil,
		"--mbit":                                         nil,
		"--text":                                         nil,
	} {
		got := new(values)
		code := Run(New(t.Context(), nil, io.Discard, io.Discard), got, strings.Fields(strings.ReplaceAll(line, "X", latin1)))
		if want == nil && code != ExitUsage || want != nil && (code != ExitDone || !reflect.DeepEqual(got, want)) {
			t.Errorf("%s: exit %d with %+v, want %+v", line, code, got, want)
		}
	}
}
