package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/running"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/threshold/bls"
)

// checkWithSettings is checkDirectory for the directory that a start with --settings would have. A start adds links to
// dir. The check must not change it, so it reads a temporary directory of links instead.
func checkWithSettings(dir, settings string) error {
	if settings == "" {
		return checkDirectory(dir)
	}
	files, err := running.Supplied(settings, dir)
	if err != nil {
		return err
	} else if len(files) == 0 {
		return checkDirectory(dir)
	}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return asProblem(dir, err)
	}
	for _, e := range entries {
		files = append(files, filepath.Join(dir, e.Name()))
	}
	view, err := vfs.MkdirTemp("", "prime")
	if err != nil {
		return err
	}
	defer os.RemoveAll(view)
	for _, file := range files {
		target, err := filepath.Abs(file)
		if err == nil {
			err = os.Symlink(target, filepath.Join(view, filepath.Base(file)))
		}
		if err != nil && !errors.Is(err, fs.ErrExist) { // a supplied file replaces a dangling link
			return err
		}
	}
	err = checkDirectory(view)
	for _, p := range config.Problems(err) {
		if target, err := os.Readlink(p.File); err == nil {
			p.File = target
		}
		for _, text := range []*string{&p.File, &p.What, &p.Remedy} {
			*text = strings.ReplaceAll(*text, view, dir)
		}
	}
	return err
}

// checkDirectory returns all problems of a replica's, a frontend's, an overlay node's or a cluster's directory.
// That of a cluster includes the directories of replicas and frontends in it.
func checkDirectory(dir string) error {
	errs := []error{config.Check(dir)}
	switch {
	case exists(dir, config.NodeFile):
		errs = append(errs, checkReplica(dir))
	case exists(dir, config.FrontendKeyFile):
		errs = append(errs, checkFrontend(dir))
	case exists(dir, topology.KeyFile):
		_, err := topology.Open(dir)
		errs = append(errs, asProblem(dir, err))
	default:
		errs = append(errs, checkOperators(dir), checkClientKey(dir))
		entries, _ := os.ReadDir(dir) // config.Check reports a directory that cannot be read
		for _, e := range entries {
			switch sub := filepath.Join(dir, e.Name()); {
			case exists(sub, config.NodeFile):
				errs = append(errs, checkReplica(sub))
			case exists(sub, config.FrontendKeyFile):
				errs = append(errs, checkFrontend(sub))
			}
		}
	}
	problems := config.Problems(errors.Join(errs...))
	var unique []error // two checks may read the same file
	for i, p := range problems {
		if !slices.ContainsFunc(problems[:i], func(q *config.Problem) bool { return *p == *q }) {
			unique = append(unique, p)
		}
	}
	return errors.Join(unique...)
}

// exists reports whether a directory has an entry, which may be a dangling link.
func exists(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, name))
	return err == nil
}

// asProblem returns err as a problem of dir, or of the file in dir with which it begins. Problems stay as they are.
func asProblem(dir string, err error) error {
	if err == nil || len(config.Problems(err)) > 0 {
		return err
	}
	if file, what, ok := strings.Cut(err.Error(), ": "); ok && filepath.Dir(file) == filepath.Clean(dir) &&
		exists(dir, filepath.Base(file)) {
		return &config.Problem{File: file, What: what}
	}
	return &config.Problem{File: dir, What: err.Error()}
}

// checkOperators reads operators.toml, which a directory need not have.
func checkOperators(dir string) error {
	if _, err := reconfig.ReadOperators(dir); exists(dir, reconfig.OperatorsFile) && !errors.Is(err, fs.ErrNotExist) {
		return asProblem(dir, err)
	}
	return nil
}

// checkClientKey reads client.key, which a directory need not have.
func checkClientKey(dir string) error {
	if !exists(dir, config.ClientKeyFile) {
		return nil
	}
	_, err := config.ReadKey(filepath.Join(dir, config.ClientKeyFile))
	return asProblem(dir, err)
}

// isClientDirectory reports whether dir has a client's key, and no files of replicas or operators.
func isClientDirectory(dir string) bool {
	hasKey := exists(dir, config.ClientKeyFile) || exists(dir, config.FrontendKeyFile)
	return hasKey && !exists(dir, reconfig.OperatorsFile) && len(clusterdir.Members(dir)) == 0
}

// classicAddresses is the file that prime-classic reads from its working directory.
const classicAddresses = "address.config"

// checkReplica reads what prime run, prime-etcd replica or prime-classic reads.
func checkReplica(dir string) error {
	cfg, err := config.Load(dir)
	if err != nil {
		return errors.Join(err, checkOperators(dir))
	}
	var errs []error
	if cfg.Node.App.Kind == config.AppClassic && exists(".", classicAddresses) {
		_, err := config.ReadHosts(classicAddresses)
		errs = append(errs, err)
	}
	for _, err := range prime.CheckDirectory(cfg, prime.WithThreshold(bls.Scheme{}), prime.WithControlSocket(),
		prime.WithConfigCheck(checkApplication)) {
		errs = append(errs, asProblem(dir, err))
	}
	return errors.Join(errs...)
}

// checkApplication checks what the replica's application requires.
func checkApplication(cfg config.Config) error {
	switch cfg.Node.App.Kind {
	case config.AppEtcd:
		return cfg.Cluster.CheckEtcd(filepath.Join(cfg.Dir, config.ClusterFile))
	case "socket":
		return appsocket.Check(cfg.Dir, cfg.Node.App.Socket)
	}
	if !namesBuiltIn(cfg.Node) || exists(cfg.Dir, datadir.EmbeddedFile) { // an embedding program ignores app.kind
		return nil
	}
	dir, err := datadir.Read(cfg.Dir)
	if err != nil {
		return err
	}
	return dir.CheckApplication(builtIn{})
}

// builtIn stands for any application of prime run, without its memory.
type builtIn struct {
	app.Application
	datadir.BuiltIn
}

func namesBuiltIn(n config.Node) bool {
	return slices.Contains([]string{"echo", "digest", "store"}, n.App.Kind)
}

// checkFrontend reads what prime-etcd serve reads from a frontend's directory.
func checkFrontend(dir string) error {
	file := filepath.Join(dir, config.ClusterFile)
	cluster, err := config.LoadCluster(file)
	if err == nil {
		err = cluster.CheckEtcd(file)
	}
	_, badKey := config.ReadKey(filepath.Join(dir, config.FrontendKeyFile))
	return errors.Join(err, badKey)
}
