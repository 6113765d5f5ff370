package main

import (
	"os"
	"path/filepath"
)

// classicProgram replaces the C implementation's programs, on Linux.
const classicProgram = "prime-classic"

// classic lists the files that make classic creates, for the program in the directory built. One is named prime,
// so they must stay outside the PATH.
func (r *release) classic(built string) []file {
	return []file{
		{filepath.Join(r.source, "cmd", classicProgram, "address.config"), "classic/address.config", 0o644},
		{filepath.Join(built, classicProgram), "classic/prime", 0o755},
		{"prime", "classic/client", os.ModeSymlink | 0o777},
		{"prime", "classic/gen_keys", os.ModeSymlink | 0o777},
	}
}

// classicUnit is only in the packages that have the program.
const classicUnit = "prime-classic@.service"
