// Package stack provides stack traces for logs. It omits the arguments of calls, which can contain keys or users' data.
package stack

import (
	"regexp"
	"runtime/debug"
)

var call = regexp.MustCompile(`(?m)^(\S.*)\([^()]*\)$`)

// Trace returns the stack of the calling goroutine.
func Trace() []byte { return WithoutArguments(debug.Stack()) }

// WithoutArguments removes the arguments from the output of runtime.Stack.
func WithoutArguments(trace []byte) []byte { return call.ReplaceAll(trace, []byte("$1(...)")) }
