// Package commandtest runs command lines in tests.
package commandtest

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/internal/commandline"
)

// Program is a program with some of the commands of prime: fields of a struct as package kong reads it.
type Program[Commands any] struct{}

// Result is what a command line did.
type Result struct {
	Code     int // it exited with
	Out, Err string
}

// Run runs a command line in this process.
func (Program[Commands]) Run(args ...string) Result {
	var out, err bytes.Buffer
	on := commandline.New(context.Background(), strings.NewReader(""), &out, &err)
	code := commandline.Run(on, new(Commands), args)
	return Result{code, out.String(), err.String()}
}

// Must runs a command line that has to succeed, and returns its output.
func (p Program[Commands]) Must(t *testing.T, args ...string) string {
	t.Helper()
	r := p.Run(args...)
	if r.Code != commandline.ExitDone || r.Err != "" {
		t.Fatalf("prime %s: exit %d\n%s%s", strings.Join(args, " "), r.Code, r.Out, r.Err)
	}
	return r.Out
}

// Decode reads JSON that a command has printed. Scripts need not expect null.
func Decode[T any](t *testing.T, text string) T {
	t.Helper()
	var v T
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
	if strings.Contains(text, "null") {
		t.Errorf("null in %s", text)
	}
	return v
}
