package stack

import (
	"runtime/debug"
	"strings"
	"testing"
)

//go:noinline
func traceWith(secret uint64, trace func() []byte) (string, uint64) { return string(trace()), secret }

func TestTraceOmitsArguments(t *testing.T) {
	if plain, _ := traceWith(0x5ec2e7, debug.Stack); !strings.Contains(plain, "0x5ec2e7") {
		t.Fatalf("the runtime does not show the argument:\n%s", plain)
	}
	if got, _ := traceWith(0x5ec2e7, Trace); strings.Contains(got, "5ec2e7") || !strings.Contains(got, "traceWith(...)") {
		t.Errorf("the trace shows the argument, or lacks the call:\n%s", got)
	}
}
