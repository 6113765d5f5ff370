package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/cmd/prime-classic/internal/defs"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/textfile"
)

// basePort is the C daemon's first server port. With config.BasePort, the admin endpoint would take Spines' port 8100.
const basePort = 7200

const startOver = "for a new cluster, stop all servers, move the directory " + clusterDir + " away, and run gen_keys"

// readDefs reads def.h. Without a name it tries the usual places, and returns the zero value if there is no such file.
func readDefs(file string) defs.File {
	if file == "" {
		for _, file := range []string{"def.h", "../src/def.h"} {
			if _, err := os.Lstat(file); !errors.Is(err, fs.ErrNotExist) {
				return readDefs(file)
			}
		}
		return defs.File{}
	}
	text, err := fsutil.Read(file)
	if err != nil {
		return defs.File{Problems: []string{
			fmt.Sprintf("%s cannot be read: %s; make it readable, or correct --def of gen_keys", file, fsutil.Reason(err))}}
	}
	return defs.Parse(file, string(textfile.Text(text)))
}

func warnAll(to io.Writer, lists ...[]string) {
	for _, text := range slices.Concat(lists...) {
		fmt.Fprintln(to, "warning:", text)
	}
}

// explainDefs names the settings of def.h that have no effect on the cluster.
func explainDefs(to io.Writer, d defs.File, c config.Cluster) {
	warnAll(to, d.Problems, d.Warnings)
	if d.F != nil && *d.F != c.F || d.K != nil && *d.K != c.K {
		fmt.Fprintf(to, "warning: %s: NUM_F and NUM_K are not applied: the cluster has f=%d, k=%d; %s\n", d.Name, c.F,
			c.K, startOver)
	}
}

// applyAddresses writes the addresses of address.config into the cluster.toml in dir, because the C manual edits them
// after gen_keys. After the first reconfiguration, addresses are signed, so it only warns about a difference.
func applyAddresses(warnings io.Writer, dir string, hosts []config.Host) (config.Cluster, error) {
	lock, err := os.Open(clusterDir) // daemons on one machine start at the same time
	if err != nil {
		return config.Cluster{}, err
	}
	defer lock.Close()
	_ = unix.Flock(int(lock.Fd()), unix.LOCK_EX) // not every file system can lock a directory
	file := filepath.Join(dir, config.ClusterFile)
	c, err := config.LoadCluster(file)
	if err != nil {
		return c, err
	}
	if len(hosts) != len(c.Replicas) {
		return c, usagef("%s lists %d servers, but %s has %d; correct the list, or %s", addressFile, len(hosts), file,
			len(c.Replicas), startOver)
	}
	changed := false
	for _, h := range hosts {
		r, want := &c.Replicas[h.ID-1], config.Addresses(h.ID, basePort, h)
		switch {
		case r.PeerAddress == want.PeerAddress:
		case c.Epoch > 1:
			fmt.Fprintf(warnings, "warning: server %d stays at %s, although %s has %s: the cluster has been "+
				"reconfigured; move servers with prime change\n", h.ID, r.PeerAddress, addressFile, want.PeerAddress)
		default:
			r.PeerAddress, r.ClientAddress, changed = want.PeerAddress, want.ClientAddress, true
		}
	}
	if !changed {
		return c, nil
	}
	for _, p := range config.Problems(c.Validate()) {
		p.File = addressFile
		return c, p
	}
	fmt.Fprintf(warnings, "updating %s with the addresses of %s\n", file, addressFile)
	return c, fsutil.Replace(file, c.Encode())
}

// explainSpines says that the Spines files of a C installation have no effect on the daemon.
func explainSpines(to io.Writer) {
	var found []string
	for _, file := range []string{"spines_address.config", "spines.conf", "../spines/daemon/spines.conf",
		"../../spines/daemon/spines_int.conf"} {
		if _, err := os.Stat(file); err == nil {
			found = append(found, file)
		}
	}
	if len(found) > 0 {
		fmt.Fprintf(to, "note: not using %s: servers connect directly to the addresses of %s, without Spines; "+
			"prime topology import converts a Spines network (docs/operate/overlay.md), "+
			"and several sites need gen_keys --preset wan\n",
			strings.Join(found, ", "), addressFile)
	}
}
