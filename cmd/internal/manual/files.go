package manual

import (
	"errors"
	"path/filepath"
	"time"

	"github.com/alecthomas/kong"

	"github.com/primebft/prime/internal/sys/build"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Files has the flags of the hidden command manpages, which make dist runs for each program.
type Files struct {
	Out  string `required:"" help:"Directory to create."`
	Date int64  `help:"Date of the pages, in seconds since 1970."`
}

// Write writes the program's manual pages to Out/man1, and a script for each shell to Out/completion. moreExits
// describes the program's exit codes from 3 on.
func (f Files) Write(program *kong.Node, moreExits ...string) error {
	pages := Pages(program, About{Version: build.Version, Date: time.Unix(f.Date, 0),
		Exit: append([]string{"Done.", "Failed.", "Invalid command line or configuration."}, moreExits...),
		More: "If Prime was installed from a package, the manual is in /usr/share/doc/prime."})
	return errors.Join(writeAll(filepath.Join(f.Out, "man1"), pages),
		writeAll(filepath.Join(f.Out, "completion"), Completion(program)))
}

func writeAll(dir string, texts map[string]string) error {
	if err := vfs.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for name, text := range texts {
		if err := vfs.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}
