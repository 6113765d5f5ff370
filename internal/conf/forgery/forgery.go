// Package forgery describes the settings with which one compromised replica can have an update executed, and the
// command that corrects them. A binary cannot correct them itself, because that takes the operators' signature.
package forgery

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Values of application_version in a cluster of prime-classic. Each includes the ones before it.
const (
	ClassicResetFilter = 1 // updates from before a system reset are not delivered after it
	ClassicSecure      = 2 // a server's key signs only transfer requests
)

// operatorKeyFile is the name under which prime init and gen_keys store the first operator's key.
const operatorKeyFile = "operator.key"

// Warning is a health warning about a cluster's settings. It is zero if there is nothing to warn about.
type Warning struct {
	Name string `json:"name"` // health.Forgeable or health.ReplicasSubmit
	Text string `json:"text"` // the risk, followed by the remedy

	Risk   string `json:"-"`
	Remedy string `json:"-"`
}

// IsWarning reports whether Check returns health warnings of this name.
func IsWarning(name string) bool { return name == health.Forgeable || name == health.ReplicasSubmit }

// Check returns the warning for the cluster of a replica's or an operator's directory. If classic is set, the cluster
// runs prime-classic, whose daemons must submit, and whose application version decides what a server can forge.
func Check(c config.Cluster, dir string, classic bool) Warning {
	w := Warning{Name: health.Forgeable}
	var change []string
	switch {
	case classic && c.ApplicationVersion >= ClassicSecure, !classic && c.IsSecure():
		return Warning{}
	case classic:
		w.Risk, w.Remedy = ClassicRisk(c.ApplicationVersion), "upgrade all daemons, "
		change = []string{fmt.Sprint("application_version=", ClassicSecure)}
	default:
		w.Risk = c.ForgeryWarning()
		if c.Auth == config.AuthClient && !c.AnyClient {
			w.Name = health.ReplicasSubmit
		}
		if w.Name == health.ReplicasSubmit && c.F > 0 {
			w.Risk += " in its own name"
		}
		w.Remedy, change = secure(c)
	}
	if _, err := reconfig.ReadOperators(dir); errors.Is(err, fs.ErrNotExist) {
		w.Remedy += "use prime operators install at each replica that has no operators and restart it, "
	}
	if w.Remedy != "" {
		w.Remedy += "then "
	}
	w.Remedy += "run: " + shell.Command(append(changeCommand(dir), change...)...)
	if c.Reset != config.ResetForbidden || c.Limits.CheckpointOrdinals == 0 {
		w.Remedy = "create a new cluster, because one that allows resets or has no checkpoints cannot be reconfigured"
	}
	w.Text = w.Risk + "; " + w.Remedy
	return w
}

// ClassicRisk describes the risks of an application version of prime-classic below ClassicSecure.
func ClassicRisk(version int) string {
	risk := "a single compromised server can forge updates with its own key"
	if version < ClassicResetFilter {
		risk += ", and old updates can run after a system reset"
	}
	return risk
}

// secure returns the arguments of prime change that secure a cluster, and the steps that must precede the command.
func secure(c config.Cluster) (steps string, change []string) {
	if !feature.NoReplicaUpdates.In(c.Rules) {
		steps = "upgrade all replicas, "
		change = append(change, fmt.Sprint("rules=", config.NewestRules))
	}
	if c.Auth != config.AuthClient {
		change = append(change, "auth=client")
	}
	if !c.NoReplicaUpdates {
		steps += "give a client key to each program that submits through a replica, "
		change = append(change, "replicas_submit=false")
	}
	if c.AnyClient {
		change = append(change, "clients=none")
	}
	remaining := len(c.Clients)
	for _, key := range c.Clients { // replicas_submit = false does not allow a replica's key in the list
		if slices.ContainsFunc(c.Replicas, func(r config.Replica) bool {
			return bytes.Equal(key[:], r.PublicKey) || bytes.Equal(key[:], r.Identity)
		}) {
			change = append(change, "--remove-client", hex.EncodeToString(key[:]))
			remaining--
		}
	}
	if remaining == 0 {
		steps += "list the clients' public keys in clients.txt, "
		change = append(change, "--add-client", "clients.txt")
	}
	return steps, change
}

// changeCommand returns the start of a prime change for the cluster of dir. It has placeholders for the paths that
// belong on an operator's machine, unless the directory is still as prime init created it.
func changeCommand(dir string) []string {
	has := func(dir, name string) bool {
		_, err := vfs.Stat(filepath.Join(dir, name))
		return err == nil
	}
	if has(dir, config.NodeFile) || !has(dir, config.ClusterFile) {
		dir = filepath.Join(dir, "..")
		if !has(dir, config.ClusterFile) || !has(dir, operatorKeyFile) {
			dir = ""
		}
	}
	key := operatorKeyFile
	if dir != "" && has(dir, key) {
		key = filepath.Join(dir, key)
	}
	return []string{"prime", "change", "--dir", shell.Name(cmp.Or(dir, "DIR")), "--operator-key", shell.Name(key)}
}
