package main

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/vfs"
)

// refreshFlags select the periodic state transfers.
type refreshFlags struct {
	Refresh   bool `xor:"refresh" help:"Request periodic state transfers for Spire's master. Set it on all servers."`
	NoRefresh bool `xor:"refresh" help:"Turn them off for good in a directory that 1.8.0 or earlier has run in."`
}

// refreshes reports whether the daemon in a data directory requests periodic transfers. It records the directory's
// default, because only the first start can tell a new directory from one of 1.8.0, where they were on.
func (f refreshFlags) refreshes(dir string, log *slog.Logger) (bool, error) {
	file := filepath.Join(dir, datadir.RefreshFile)
	text, err := fsutil.ReadUpTo(file, vfs.MaxSecret)
	stored := strings.TrimSpace(string(textfile.Text(text)))
	setting := stored
	switch {
	case f.NoRefresh:
		setting = "off"
	case errors.Is(err, fs.ErrNotExist):
		if setting, err = firstRefreshSetting(dir); err != nil {
			return false, err
		}
	case err != nil:
		return false, err
	case stored != "on" && stored != "off" && !f.Refresh:
		return false, &config.Problem{File: file, What: `it contains neither "on" nor "off"`,
			Remedy: "start with --refresh or --no-refresh"}
	}
	if setting != stored {
		if err := fsutil.Replace(file, []byte(setting+"\n")); err != nil {
			return false, fmt.Errorf("cannot record whether periodic transfers are on: %w", err)
		}
	}
	if setting == "on" && !f.Refresh {
		log.Warn("periodic transfers are on, because 1.8.0 or earlier has run in this directory; add --no-refresh to " +
			"turn them off, or --refresh to confirm them (docs/operate/from-c.md)")
	}
	return f.Refresh || setting == "on", nil
}

// firstRefreshSetting returns "on" for a directory that has a write-ahead log, and otherwise "off".
func firstRefreshSetting(dir string) (string, error) {
	entries, err := os.ReadDir(dir)
	if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return strings.HasPrefix(e.Name(), datadir.LogDir) }) {
		return "on", err
	}
	return "off", err
}
