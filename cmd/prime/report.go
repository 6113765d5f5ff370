package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/bundle"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sys/build"
	"github.com/primebft/prime/internal/sys/figures"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/internal/sys/vfs"
)

// reportCmd is prime report.
type reportCmd struct {
	Dir     string `required:"" placeholder:"DIR" help:"Replica or cluster directory."`
	Out     string `placeholder:"FILE" help:"Archive to create. Default: prime-report-NAME-TIME.tar.gz in the current directory."`
	Log     string `placeholder:"FILE" help:"The replica's log file, if its log is not in the systemd journal."`
	Clients bool   `help:"Keep client addresses in the log."`
	JSON    bool   `name:"json" help:"Print the archive's contents as JSON."`
}

// Help is shown below the flags.
func (*reportCmd) Help() string {
	return `Collects diagnostic information in one archive: the status of all replicas, settings, reconfiguration
history, metrics, the end of the log, recent errors and details of the machine. It works whether or not the replicas
are running. Private keys, payloads and results are never included, nor are the texts of panics and of the
application's errors, which can quote them. Only the last 2 MiB of a file are read. Review the archive before you share
it.

Example:
  prime report --dir demo/r1
  prime report --dir /var/lib/prime/r2 --log /var/log/prime-r2.log`
}

// reportView is what prime report --json prints.
type reportView struct {
	File string `json:"file"`
	*bundle.Contents
}

// Run packs the archive.
func (c *reportCmd) Run(g *globals) error {
	dir, err := filepath.Abs(c.Dir)
	if err == nil {
		c.Dir = dir
		_, err = os.Stat(dir)
	}
	if err != nil {
		return usageError(fmt.Errorf("--dir: %w; specify a replica directory, such as demo/r1, or a cluster directory", err))
	}
	options, err := c.options(g)
	if err != nil {
		return err
	}
	name := c.Out
	if name == "" {
		name = options.Name + ".tar.gz"
	}
	file, err := vfs.OpenOS(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600|vfs.KeepOwner)
	if errors.Is(err, os.ErrExist) {
		return usageError(fmt.Errorf("--out: %s exists; choose another name", name))
	}
	if err != nil {
		return err
	}
	contents, err := bundle.Write(g.ctx, file, options)
	if err = errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, vfs.Remove(name))
	}
	if c.JSON {
		return g.printJSON(reportView{name, contents})
	}
	return printPacked(g.out, name, contents)
}

// options finds what there is to be packed.
func (c *reportCmd) options(g *globals) (*bundle.Options, error) {
	o := &bundle.Options{Version: build.Known().Version, Dirs: []string{c.Dir}, Clients: c.Clients}
	folders := clusterdir.Members(c.Dir)
	if len(folders) == 0 && !isCluster(c.Dir) {
		return nil, usageError(fmt.Errorf("--dir: %s is neither a replica directory nor a cluster directory", c.Dir))
	}
	if c.Log != "" && len(folders) != 1 {
		return nil, usageError(errors.New("--log: applies to a single replica; set --dir to that replica's directory"))
	}
	name := filepath.Base(c.Dir)
	said := map[string]*standing{}
	all, err := look(g.ctx, c.Dir, statusTimeout)
	if g.ctx.Err() != nil {
		return nil, err
	}
	if err != nil { // then that is what a maintainer needs to know
		o.Overview = []byte(err.Error() + "\n")
	} else {
		name = all.Cluster
		o.Overview = []byte(strings.Join(all.lines(), "\n") + "\n")
		for i := range all.Replicas {
			said[all.Replicas[i].Dir] = &all.Replicas[i]
		}
		o.Known = hostsOf(c.Dir)
	}
	for _, folder := range folders {
		r := bundle.Replica{Name: filepath.Base(folder), Dir: folder, Log: c.Log}
		if s := said[folder]; s != nil && s.Status != nil {
			r.Status = s.Status
			cfg, err := config.Load(folder)
			if err == nil {
				r.Metrics, err = metricsOf(g.ctx, cfg.ListenAdmin())
			}
			r.NoMetrics = err
		}
		o.Replicas = append(o.Replicas, r)
	}
	name = regexp.MustCompile(`[^A-Za-z0-9_.-]+`).ReplaceAllString(name, "-")
	o.Name = fmt.Sprintf("prime-report-%s-%s", name, time.Now().UTC().Format("20060102T150405Z"))
	return o, nil
}

const (
	metricsTimeout = 5 * time.Second
	mostMetrics    = 2 << 20 // bytes
)

// metricsOf asks a replica for them where it listens for operators.
func metricsOf(ctx context.Context, at string) ([]byte, error) {
	if at == "" {
		return nil, errors.New("the admin endpoint is disabled")
	}
	host, port, err := net.SplitHostPort(at)
	if err != nil {
		return nil, err
	}
	if ip, err := netip.ParseAddr(host); host == "" || err == nil && ip.IsUnspecified() {
		host = "127.0.0.1" // it listens everywhere
	}
	ctx, cancel := context.WithTimeout(ctx, metricsTimeout)
	defer cancel()
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+net.JoinHostPort(host, port)+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}} // and without a proxy
	answer, err := client.Do(q)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s returned %s", at, answer.Status)
	}
	return io.ReadAll(io.LimitReader(answer.Body, mostMetrics))
}

// hostsOf are the hosts of a cluster's replicas.
func hostsOf(dir string) (hosts []string) {
	cluster, err := newestCopy(dir)
	if err != nil {
		return nil
	}
	for _, r := range cluster.Replicas {
		for _, address := range []string{r.PeerAddress, r.ClientAddress, r.LocalAddress, r.FormerAddress} {
			if host, _, err := net.SplitHostPort(address); err == nil {
				hosts = append(hosts, host)
			}
		}
	}
	return hosts
}

// printPacked says what was packed.
func printPacked(out io.Writer, name string, contents *bundle.Contents) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, f := range contents.Files {
		fmt.Fprintf(w, "%s\t%s\n", f.Name, bytesText(f.Size))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	for _, m := range contents.Missing {
		fmt.Fprintln(out, "not included:", figures.Printable(m))
	}
	_, err := fmt.Fprintf(out, "\ncreated %s, without keys or payloads. Review it before you share it: %s\n", name,
		shell.Command("tar", "xzf", shell.Name(name)))
	return err
}
