package main

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/alecthomas/kong"

	"github.com/primebft/prime/cmd/prime/internal/manual"
	"github.com/primebft/prime/internal/sys/build"
)

// manpagesCmd is prime manpages, which makes what packages have beside the program.
type manpagesCmd struct {
	Out  string `required:"" help:"Directory to create."`
	Date int64  `help:"Date of the pages, in seconds since 1970."`
}

// Run writes the pages to OUT/man1, and a script for each shell to OUT/completion.
func (c *manpagesCmd) Run(k *kong.Kong) error {
	pages := manual.Pages(k.Model.Node, manual.About{Version: build.Version, Date: time.Unix(c.Date, 0),
		Exit: []string{"Done.", "Failed.", "Invalid command line or configuration.",
			"prime submit --number only: the outcome is unknown, and the update may still be executed."},
		More: "If Prime was installed from a package, the manual is in /usr/share/doc/prime."})
	return errors.Join(writeAll(filepath.Join(c.Out, "man1"), pages),
		writeAll(filepath.Join(c.Out, "completion"), manual.Completion(k.Model.Node)))
}

func writeAll(dir string, texts map[string]string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for name, text := range texts {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}
