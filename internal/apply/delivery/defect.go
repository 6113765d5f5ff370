package delivery

import (
	"bytes"
	"fmt"
	"runtime"
	"strings"

	"github.com/primebft/prime/internal/sys/stack"
)

// Defect is a violation of the contract by the application, whose state is unknown afterwards.
type Defect struct {
	What  string
	Stack []byte // of a panic; nil otherwise
}

// Error implements error. The stack follows the first line.
func (d *Defect) Error() string { return strings.TrimSpace(d.What + "\n\n" + string(d.Stack)) }

// locate adds to err, which wraps the defect, the ordinals that the application was given: those after done, up to
// given.
func (d *Defect) locate(err error, done, given uint64) *Defect {
	where := fmt.Sprintf("after ordinal %d", done)
	if given == done+1 {
		where = fmt.Sprintf("at ordinal %d", given)
	} else if given > done {
		where = fmt.Sprintf("at one of the ordinals %d to %d", done+1, given)
	}
	what := strings.Replace(err.Error(), d.Error(), d.What, 1)
	first, rest, _ := strings.Cut(what, "\n")
	return &Defect{What: strings.TrimSpace(fmt.Sprintf("%s (%s)\n%s", first, where, rest)), Stack: d.Stack}
}

func firstLine(err error) string {
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}

// Guarded calls f. A panic in it is a Defect.
func Guarded(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = &Defect{What: fmt.Sprintf("the application panicked: %v", p), Stack: stack.Trace()}
		}
	}()
	return f()
}

// maxStacks limits the memory for the stacks of all goroutines.
const maxStacks = 16 << 20

// GoroutineID returns the number by which stack traces name the calling goroutine.
func GoroutineID() (id uint64) {
	header := make([]byte, 64)
	_, _ = fmt.Sscanf(string(header[:runtime.Stack(header, false)]), "goroutine %d", &id) // 0 matches no stack
	return id
}

// Stack returns the stacks of the goroutines that call the application and write its snapshot. It briefly stops the
// whole process. Any goroutine may call it.
func (a *Adapter) Stack() string {
	all := make([]byte, maxStacks)
	var found [][]byte
	for trace := range bytes.SplitSeq(all[:runtime.Stack(all, true)], []byte("\n\n")) {
		for _, id := range [...]uint64{a.caller.Load(), a.writer.Load()} {
			if bytes.HasPrefix(trace, fmt.Appendf(nil, "goroutine %d ", id)) {
				found = append(found, trace)
			}
		}
	}
	return string(stack.WithoutArguments(bytes.Join(found, []byte("\n\n"))))
}
