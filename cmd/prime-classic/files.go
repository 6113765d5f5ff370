package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/textfile"
)

// basePort is the C daemon's first server port. With config.BasePort, the admin endpoint would take Spines' port 8100.
const basePort = 7200

const startOver = "for a new cluster, stop all servers, move the directory " + clusterDir + " away, and run gen_keys"

var (
	cComment = regexp.MustCompile(`(?s:/\*.*?\*/)|//.*`)
	cDefine  = regexp.MustCompile(`(?m)^[ \t]*#[ \t]*define[ \t]+(\w+)[ \t]+(.*)`)
)

// fixedDefs are the parameters of def.h that change the local protocol, with their only supported values.
var fixedDefs = map[string]int{"UPDATE_SIZE": ipc.ContentSize, "NUM_CLIENTS": ipc.MaxSender, "CONFIDENTIAL": 0,
	"USE_IPC_CLIENT": 1, "CLIENTS_SIGN_UPDATES": 1}

// readDefs reads f and k from def.h, and returns that file's name. Without a name it tries the usual places, and
// returns zero values if there is no such file.
func readDefs(file string) (f, k *int, source string, err error) {
	if file == "" {
		for _, file := range []string{"def.h", "../src/def.h"} {
			if _, err := os.Lstat(file); !errors.Is(err, fs.ErrNotExist) {
				return readDefs(file)
			}
		}
		return nil, nil, "", nil
	}
	text, err := fsutil.Read(file)
	if err != nil {
		return nil, nil, "", usagef("%s cannot be read: %s; correct --def", file, fsutil.Reason(err))
	}
	values := map[string]*int{}
	for _, m := range cDefine.FindAllStringSubmatch(cComment.ReplaceAllString(string(textfile.Text(text)), " "), -1) {
		name := m[1]
		want, fixed := fixedDefs[name]
		if !fixed && name != "NUM_F" && name != "NUM_K" {
			continue
		}
		value, err := strconv.Atoi(strings.Trim(m[2], "() \t\r"))
		if err != nil || values[name] != nil && *values[name] != value {
			return nil, nil, "", usagef("%s: cannot evaluate %s; define it once, as a decimal number", file, name)
		}
		if fixed && value != want {
			return nil, nil, "", usagef("%s: %s %d is not supported; build the applications with %d", file, name, value, want)
		}
		values[name] = &value
	}
	if values["NUM_F"] == nil {
		return nil, nil, "", usagef("%s does not define NUM_F; name Prime's def.h with --def", file)
	}
	return values["NUM_F"], values["NUM_K"], file, nil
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
			"prime topology import converts a Spines network (docs/operate/overlay.md)\n",
			strings.Join(found, ", "), addressFile)
	}
}
