package variant

import (
	"debug/elf"
	"debug/gosym"
	"debug/macho"
	"errors"
	"fmt"
	"os"

	"github.com/primebft/prime/internal/sys/vfs"
)

// Layout is where a program has its code.
type Layout struct {
	Start     uint64 // address of the first byte
	Code      []byte
	Functions []Function // by place
}

// Function is one function of a program.
type Function struct {
	Name string
	At   uint64 // bytes from the first one of the code
}

// ReadLayout reads a program that Go has built for Linux, another system with ELF files, or macOS. It finds the
// functions in the table that every such program needs to run, so symbols may have been stripped.
func ReadLayout(path string) (Layout, error) {
	l, err := readLayout(path)
	var bad *os.PathError
	if err != nil && !errors.As(err, &bad) { // which names the file already
		err = fmt.Errorf("%s: %w", path, err)
	}
	return l, err
}

func readLayout(path string) (Layout, error) {
	start, code, table, err := sections(path)
	if err != nil {
		return Layout{}, err
	}
	symbols, err := gosym.NewTable(nil, gosym.NewLineTable(table, start))
	if err != nil {
		return Layout{}, fmt.Errorf("its table of functions cannot be read: %w", err)
	}
	if len(symbols.Funcs) == 0 {
		return Layout{}, errNoGo
	}
	// The table counts from the first Go function. With a C linker's code around them, that is not where the section
	// begins, and the last one does not end where the section does.
	const slack = 64
	if end := symbols.Funcs[len(symbols.Funcs)-1].End; end > start+uint64(len(code)) ||
		end+slack < start+uint64(len(code)) {
		return Layout{}, errors.New("it has C code around its Go code: build it with CGO_ENABLED=0")
	}
	l := Layout{Start: start, Code: code, Functions: make([]Function, len(symbols.Funcs))}
	for i, f := range symbols.Funcs {
		l.Functions[i] = Function{Name: f.Name, At: f.Entry - start}
	}
	return l, nil
}

var errNoGo = errors.New("it is not a Go binary")

// sections returns the code of a program with its address, and its table of functions.
func sections(path string) (start uint64, code, table []byte, err error) {
	file, err := vfs.Open(path)
	if err != nil {
		return 0, nil, nil, err
	}
	defer file.Close()
	var text, functions interface{ Data() ([]byte, error) }
	if f, err := elf.NewFile(file); err == nil {
		s, t := f.Section(".text"), f.Section(".gopclntab")
		if t == nil { // of a program that can be anywhere
			t = f.Section(".data.rel.ro.gopclntab")
		}
		if s == nil || t == nil {
			return 0, nil, nil, errNoGo
		}
		start, text, functions = s.Addr, s, t
	} else if f, err := macho.NewFile(file); err == nil {
		s, t := f.Section("__text"), f.Section("__gopclntab")
		if s == nil || t == nil {
			return 0, nil, nil, errNoGo
		}
		start, text, functions = s.Addr, s, t
	} else {
		return 0, nil, nil, errors.New("it is not a program for Linux or macOS")
	}
	if code, err = text.Data(); err != nil {
		return 0, nil, nil, err
	}
	table, err = functions.Data()
	return start, code, table, err
}
