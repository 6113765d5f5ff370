package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"syscall"
	"time"
)

const testdata = "test/suites/testdata"

// module is one whose tests are run.
type module struct {
	name          string // of its adapters' folder in testdata, and of its copy
	path, version string
}

var (
	etcd       = module{"etcd", "go.etcd.io/etcd/tests/v3", "v3.7.4"}
	kubernetes = module{"kubernetes", "k8s.io/apiserver", "v0.37.2"}
)

// suite is the tests of some packages.
type suite struct {
	module
	packages string // a pattern of the go command, within the module
	tags     string
	with     string // the client, if the same packages are run with two
}

var suites = []suite{
	{module: kubernetes, packages: "pkg/storage/etcd3"},
	{module: kubernetes, packages: "pkg/storage/cacher"},
	{module: kubernetes, packages: "pkg/storage/storagebackend/factory"},
	{module: etcd, packages: "common", tags: "e2e", with: "etcdctl"},
	{module: etcd, packages: "common", tags: "integration", with: "client"},
	{module: etcd, packages: "integration"},
	{module: etcd, packages: "integration/clientv3/..."},
}

var (
	only     = flag.String("run", "", "run only tests whose \"package TestName\" matches this `expression`")
	all      = flag.Bool("all", false, "run what is left out, too, to see whether its reason still holds")
	again    = flag.Bool("again", true, "run a test that has failed once more, alone, and name it if it then passes")
	verbose  = flag.Bool("v", false, "name each test when it has ended")
	parallel = flag.Int("parallel", 2*runtime.NumCPU(), "how many tests run at once; most of them wait")
	timeout  = flag.Duration("timeout", 5*time.Minute, "of one test")
	keep     = flag.String("keep", "", "work in this `folder`, and leave the copies and each test's output there")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "suites:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	wanted, err := regexp.Compile(*only)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(filepath.Join(testdata, "left-out.txt"))
	if err != nil {
		return fmt.Errorf("%w: run this in cmd/prime-etcd", err)
	}
	leftOut, err := parseList(string(text))
	if err != nil {
		return err
	}
	dir := *keep
	if dir == "" {
		if dir, err = os.MkdirTemp("", "suites"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	}
	w, err := prepare(ctx, dir)
	if err != nil {
		return err
	}
	var tests []*test
	for _, s := range suites {
		found, err := w.find(ctx, s, leftOut)
		if err != nil {
			return err
		}
		tests = append(tests, found...)
	}
	if err := leftOut.allUsed(); err != nil {
		return err
	}
	var chosen []*test
	for _, t := range tests {
		if wanted.MatchString(t.String()) {
			chosen = append(chosen, t)
		}
	}
	if len(chosen) == 0 {
		return fmt.Errorf("no test matches %q", *only)
	}
	if err := w.runAll(ctx, chosen); err != nil {
		return err
	}
	return report(os.Stdout, chosen)
}
