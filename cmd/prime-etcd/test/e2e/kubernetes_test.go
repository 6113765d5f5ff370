package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/attack"
	"github.com/primebft/prime/internal/sys/ports"
)

// kubernetes is the folder with the programs of a control plane: K8S, or where they are found.
func kubernetes(t *testing.T) string {
	if dir := os.Getenv("K8S"); dir != "" {
		return dir // whoever names it wants the test to run
	}
	program, err := exec.LookPath("kube-apiserver")
	if err != nil {
		t.Skip("needs kube-apiserver, kube-controller-manager and kubectl, on the PATH or in the folder K8S: " +
			"micromamba create -y -p DIR -c conda-forge kubernetes-server kubernetes-client, then K8S=DIR/bin")
	}
	return filepath.Dir(program)
}

// script is a command that is given the time to end what it has started.
func script(ctx context.Context, path string, args ...string) *exec.Cmd {
	cmd := procs.Child(exec.CommandContext(ctx, path, args...))
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(syscall.SIGTERM) }, 30*time.Second
	return cmd
}

// TestKubernetesExample runs examples/kubernetes, which fails unless Prime's answers are right and etcd's are not.
func TestKubernetesExample(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	path, programs := kubernetes(t), t.TempDir()
	for name, p := range map[string]testcluster.Program{"prime-etcd": testcluster.PrimeEtcd, "etcd": testcluster.Etcd} {
		check(t, os.Symlink(p.Path(t), filepath.Join(programs, name)))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 4*testcluster.Patience)
	defer cancel()
	cmd := script(ctx, filepath.Join("..", "..", "..", "..", "examples", "kubernetes", "run"))
	cmd.Env = append(cmd.Environ(), fmt.Sprint("PORT=", must(ports.Reserve(20))),
		"PATH="+programs+":"+path+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	if t.Logf("\n%s", out); err != nil {
		t.Error(err)
	}
}

// planes times a script that takes etcd's endpoints, starts a control plane on them and uses it.
type planes struct {
	script, k8s string
	etcd        time.Duration
	table       string
}

// TestControlPlanes times the script PRIME_ETCD_SCRIPT on etcd, and on Prime with and without faults. The liar's
// attacks are PRIME_ETCD_ATTACKS: all in turn if that is empty, "none", or with a whole run each "each" or a list.
func TestControlPlanes(t *testing.T) {
	p := &planes{script: os.Getenv("PRIME_ETCD_SCRIPT")}
	if p.script == "" {
		t.Skip("needs a script in PRIME_ETCD_SCRIPT: see make etcd-kubernetes")
	}
	p.k8s = kubernetes(t)
	defer func() { t.Logf("\n| store | time | to etcd |\n|---|--:|--:|\n%s", p.table) }()
	t.Run("etcd", func(t *testing.T) {
		p.run(t, testcluster.StartEtcd(t, 3, "").Endpoints, says("three members of etcd"))
	})
	t.Run("one front", func(t *testing.T) {
		p.run(t, testcluster.Start(t, testcluster.Options{}).Endpoints(), says("one front"))
	})
	t.Run("a kill", func(t *testing.T) {
		c := testcluster.Start(t, testcluster.Options{Fronts: 3})
		p.run(t, c.Endpoints(), func(ctx context.Context) (string, error) {
			err := executed(ctx, c, 100)
			if err == nil {
				err = c.Replica(1).Kill()
			}
			return "three fronts; r1, the first leader, is killed meanwhile", err
		})
	})
	left, inTurn := attacks(t)
	for len(left) > 0 {
		some := len(left)
		t.Run("a liar/"+left[0].Name, func(t *testing.T) {
			// Those who lie about checkpoints need some.
			c := testcluster.Start(t, testcluster.Options{Puppets: true,
				Limits: func(l *config.Limits) { l.CheckpointOrdinals = l.OrdinalWindow }})
			check(t, c.Lie(t.Context(), 1, left[0].Name))
			p.run(t, c.Endpoints(), func(ctx context.Context) (string, error) {
				done, err := []string{left[0].Name}, error(nil)
				if left = left[1:]; inTurn {
					left, err = lieInTurn(ctx, c, left, &done)
				}
				return "one front; r1 lies: " + strings.Join(done, ", "), err
			})
		})
		if len(left) == some { // it has failed to start, or -run leaves it out
			left = left[1:]
		}
	}
}

func says(name string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) { return name, nil }
}

// run adds a row to the table. meanwhile is told when the script has ended, and names the row.
func (p *planes) run(t *testing.T, endpoints []string, meanwhile func(context.Context) (string, error)) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*testcluster.Patience)
	defer cancel()
	cmd := script(ctx, p.script, strings.Join(endpoints, ","))
	cmd.Env = append(cmd.Environ(), "K8S="+p.k8s)
	var out []byte
	var took time.Duration
	runs, end := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		var err error
		took = timed(func() { out, err = cmd.CombinedOutput() })
		end()
		ended <- err
	}()
	name, err := meanwhile(runs)
	err = errors.Join(err, <-ended)
	t.Logf("%s: %.1f s\n%s", name, took.Seconds(), out)
	if err != nil {
		p.table += fmt.Sprintf("| %s | failed | |\n", name)
		t.Fatal(err)
	}
	if strings.HasSuffix(t.Name(), "/etcd") {
		p.etcd = took
	}
	p.table += fmt.Sprintf("| %s | %.1f s | %.2f |\n", name, took.Seconds(), took.Seconds()/p.etcd.Seconds())
}

// attacks are those that PRIME_ETCD_ATTACKS asks for.
func attacks(t *testing.T) (all []attack.Behaviour, inTurn bool) {
	switch list := os.Getenv("PRIME_ETCD_ATTACKS"); list {
	case "", "each":
		// A leader's come first: each may cost it its office, and what follows in that run needs none.
		all = attack.Behaviours()
		others := slices.DeleteFunc(slices.Clone(all), func(b attack.Behaviour) bool { return b.Leader })
		return append(slices.DeleteFunc(all, func(b attack.Behaviour) bool { return !b.Leader }), others...), list == ""
	case "none":
	default:
		for name := range strings.SplitSeq(list, ",") {
			b, err := attack.Parse(name)
			check(t, err)
			all = append(all, b)
		}
	}
	return all, false
}

// turnOrdinals is how long an attack lasts at least: as long as it takes to the next checkpoint.
const turnOrdinals = 64

// lieInTurn goes on to the next attack that can do harm, each time that the cluster has come further, until ctx ends or
// r1 is proven faulty. It returns those that are left for another run, with the one that the end has cut short.
func lieInTurn(ctx context.Context, c *testcluster.Cluster, left []attack.Behaviour,
	done *[]string) ([]attack.Behaviour, error) {
	for err := executed(ctx, c, turnOrdinals); err == nil; {
		s, asked := c.Status(ctx, 2)
		next := slices.IndexFunc(left, func(b attack.Behaviour) bool { return !b.Leader || s.Leader == 1 })
		if asked != nil || next < 0 || slices.Contains(s.Blacklist, 1) {
			break
		}
		if err = c.Lie(ctx, 1, left[next].Name); err != nil && ctx.Err() == nil {
			return left, err
		}
		if err = executed(ctx, c, turnOrdinals); err == nil {
			*done, left = append(*done, left[next].Name), slices.Delete(left, next, next+1)
		}
	}
	return left, nil
}

// executed waits until r2 has so many ordinals more.
func executed(ctx context.Context, c *testcluster.Cluster, more uint64) error {
	first, err := c.Status(ctx, 2)
	if err != nil {
		return err
	}
	return wait.Poll(ctx, func() error {
		<-time.After(100 * time.Millisecond) // a status costs the processor that is being measured
		s, err := c.Status(ctx, 2)
		if err == nil && s.Ordinal < first.Ordinal+more {
			err = fmt.Errorf("r2 has come from ordinal %d only to %d", first.Ordinal, s.Ordinal)
		}
		return err
	})
}
