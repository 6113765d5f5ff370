package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/threshold/bls"
)

// checkDirectory returns all problems of a replica's, a frontend's or a cluster's directory. That of a cluster includes
// the directories of replicas and frontends in it.
func checkDirectory(dir string) error {
	errs := []error{config.Check(dir)}
	switch {
	case exists(dir, config.NodeFile):
		errs = append(errs, checkReplica(dir))
	case exists(dir, config.FrontendKeyFile):
		errs = append(errs, checkFrontend(dir))
	default:
		errs = append(errs, checkOperators(dir))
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

// checkReplica reads what prime run or prime-etcd replica reads.
func checkReplica(dir string) error {
	cfg, err := config.Load(dir)
	if err != nil {
		return errors.Join(err, checkOperators(dir))
	}
	var errs []error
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
	return nil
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
