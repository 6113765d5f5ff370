package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"

	"github.com/primebft/prime/internal/lab/wait"
)

// domain is the suffix of service names in the namespace default.
const domain = ".default.svc.cluster.local"

// TestKubernetesPods runs the commands of the example's README against a real kube-apiserver. It then acts as the
// kubelet: it runs each pod from the image, with the objects that the API server has stored, and calls its probes.
func TestKubernetesPods(t *testing.T) {
	if dir := os.Getenv("K8S"); dir != "" {
		t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	}
	tool(t, "kube-apiserver", "kubectl", "openssl")
	e := newEngine(t)
	if e == nil {
		return
	}
	t.Setenv("PATH", e.rootfs+"/usr/bin:"+os.Getenv("PATH"))
	startAPIServer(t)
	dir := example(t, "kubernetes-replicas")
	plain, etcd, _ := strings.Cut(read(t, filepath.Join(dir, "README.md")), "## prime-etcd")
	runSetup(t, dir, plain)
	runSetup(t, filepath.Join(dir, "etcd"), etcd)

	k := kubelet{t, list[core.Secret](t, "secrets"), list[core.ConfigMap](t, "configmaps"),
		list[core.Service](t, "services"), list[policy.PodDisruptionBudget](t, "poddisruptionbudgets")}
	pods := createPods(t, list[apps.StatefulSet](t, "statefulsets"))
	if len(pods) != 10 {
		t.Fatalf("%d pods, want two clusters of four replicas, and two frontends", len(pods))
	}
	containers := map[string]*container{}
	for _, pod := range pods {
		containers[pod.Name] = k.container(pod)
		e.connect(containers[pod.Name])
	}
	for _, c := range containers {
		e.start(c)
	}
	confirmFirstStart(e, plain, containers, "%s-0")
	confirmFirstStart(e, etcd, containers, "etcd-%s-0")
	for _, pod := range pods {
		passesProbes(t, pod, containers[pod.Name].address)
	}
	client, err := tls.LoadX509KeyPair(dir+"/etcd/root.crt", dir+"/etcd/root.key")
	if err != nil {
		t.Fatal(err)
	}
	secure := &tls.Config{Certificates: []tls.Certificate{client}, RootCAs: x509.NewCertPool()}
	secure.RootCAs.AppendCertsFromPEM([]byte(read(t, dir+"/etcd/ca.crt")))
	first, second := containers["etcd-front1-0"], containers["etcd-front2-0"]
	secure.ServerName = "prime-etcd" + domain
	servesPut(t, secure, "https://"+first.address+":2379", "https://"+second.address+":2379")
	for _, c := range []*container{first, second} {
		secure.ServerName = c.name
		request(t, secure, "https://"+c.address+":2379/readyz", "")
	}
}

// A compromised node must not have both a replica and a frontend's keys, or the keys of frontends on other nodes.
func TestKubernetesIsolatesFrontends(t *testing.T) {
	var frontend, replica apps.StatefulSet
	for file, set := range map[string]*apps.StatefulSet{"frontend.yaml": &frontend, "replica.yaml": &replica} {
		if err := yaml.Unmarshal([]byte(read(t, "../../examples/kubernetes-replicas/etcd/"+file)), set); err != nil {
			t.Fatal(err)
		}
	}
	pod := frontend.Spec.Template.Spec
	if !slices.ContainsFunc(pod.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution,
		func(term core.PodAffinityTerm) bool {
			return term.TopologyKey == core.LabelHostname &&
				labels.SelectorFromSet(term.LabelSelector.MatchLabels).Matches(labels.Set(replica.Spec.Template.Labels))
		}) {
		t.Error("a frontend can be scheduled on a replica's node")
	}
	for _, volume := range pod.Volumes {
		if volume.Projected == nil {
			continue
		}
		for _, source := range volume.Projected.Sources {
			if source.Secret != nil && !strings.Contains(source.Secret.Name, "front1") {
				t.Errorf("the frontends share the secret %s", source.Secret.Name)
			}
		}
	}
}

// startAPIServer starts a kube-apiserver that enforces the restricted Pod Security Standard, and points kubectl to it.
func startAPIServer(t *testing.T) {
	dir := t.TempDir()
	background(t, "the API server's store", exec.CommandContext(t.Context(), "prime-etcd", "local", "--dir", dir+"/store"))
	request(t, nil, "http://127.0.0.1:2379/readyz", "")
	must(t, "openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", dir+"/accounts.key")
	write(t, dir+"/tokens", "test,admin,admin,system:masters\n", 0o600)
	background(t, "kube-apiserver", exec.CommandContext(t.Context(), "kube-apiserver",
		"--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
		"--cert-dir="+dir, "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/24",
		"--token-auth-file="+dir+"/tokens", "--disable-admission-plugins=ServiceAccount",
		"--service-account-issuer=https://example.invalid", "--service-account-key-file="+dir+"/accounts.key",
		"--service-account-signing-key-file="+dir+"/accounts.key"))
	write(t, dir+"/config", `{"apiVersion": "v1", "kind": "Config", "current-context": "test",
		"contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
		"users": [{"name": "admin", "user": {"token": "test"}}],
		"clusters": [{"name": "test",
			"cluster": {"server": "https://127.0.0.1:6443", "certificate-authority": "apiserver.crt"}}]}`, 0o600)
	t.Setenv("KUBECONFIG", dir+"/config")
	t.Setenv("KUBECACHEDIR", dir+"/cache")
	for _, args := range [][]string{{"get", "--raw", "/readyz"},
		{"label", "--overwrite", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted"}} {
		wait.For(t, func() error {
			if text, err := exec.CommandContext(t.Context(), "kubectl", args...).CombinedOutput(); err != nil {
				return fmt.Errorf("kubectl %s: %w: %s", args[0], err, text)
			}
			return nil
		})
	}
}

// runSetup runs those blocks of a README that create objects. Any warning of the API server is an error.
func runSetup(t *testing.T, dir, readme string) {
	t.Helper()
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(readme, -1) {
		if strings.Contains(block[1], "kubectl create") {
			must(t, "bash", "-euo", "pipefail", "-c",
				`cd "$1"; kubectl() { command kubectl --warnings-as-errors "$@"; }; `+block[1], "bash", dir)
		}
	}
}

func list[T any](t *testing.T, kind string) []T {
	t.Helper()
	var all struct{ Items []T }
	if err := json.Unmarshal([]byte(must(t, "kubectl", "get", kind, "-o", "json")), &all); err != nil {
		t.Fatal(err)
	}
	return all.Items
}

// createPods creates the pod of each set as its controller would, because pods are validated more strictly than sets.
func createPods(t *testing.T, sets []apps.StatefulSet) []core.Pod {
	t.Helper()
	pods := core.PodList{TypeMeta: meta.TypeMeta{APIVersion: "v1", Kind: "List"}}
	for _, set := range sets {
		pod := core.Pod{TypeMeta: meta.TypeMeta{APIVersion: "v1", Kind: "Pod"}, ObjectMeta: set.Spec.Template.ObjectMeta,
			Spec: set.Spec.Template.Spec}
		pod.Name, pod.Spec.Hostname, pod.Spec.Subdomain = set.Name+"-0", set.Name+"-0", set.Spec.ServiceName
		for _, claim := range set.Spec.VolumeClaimTemplates {
			pod.Spec.Volumes = append(pod.Spec.Volumes, core.Volume{Name: claim.Name, VolumeSource: core.VolumeSource{
				PersistentVolumeClaim: &core.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name + "-" + pod.Name}}})
		}
		pods.Items = append(pods.Items, pod)
	}
	text, err := json.Marshal(pods)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "pods.json")
	write(t, path, string(text), 0o600)
	must(t, "kubectl", "create", "--warnings-as-errors", "-f", path)
	return list[core.Pod](t, "pods")
}

// kubelet has the objects that pods refer to.
type kubelet struct {
	t        *testing.T
	secrets  []core.Secret
	configs  []core.ConfigMap
	services []core.Service
	budgets  []policy.PodDisruptionBudget
}

// container translates a pod, and checks that it has a service that names it and a disruption budget.
func (k kubelet) container(pod core.Pod) *container {
	selects := func(selector map[string]string) bool {
		return labels.SelectorFromSet(selector).Matches(labels.Set(pod.Labels))
	}
	if !slices.ContainsFunc(k.services, func(s core.Service) bool {
		return s.Name == pod.Spec.Subdomain && s.Spec.ClusterIP == core.ClusterIPNone && selects(s.Spec.Selector)
	}) {
		k.t.Errorf("%s has no headless service %s", pod.Name, pod.Spec.Subdomain)
	}
	if own := slices.DeleteFunc(slices.Clone(k.budgets), func(b policy.PodDisruptionBudget) bool {
		return !selects(b.Spec.Selector.MatchLabels)
	}); len(own) != 1 {
		k.t.Errorf("%s has %d disruption budgets, and eviction requires one", pod.Name, len(own))
	}
	spec, security := pod.Spec.Containers[0], pod.Spec.SecurityContext
	if only := spec.SecurityContext.ReadOnlyRootFilesystem; only == nil || !*only {
		k.t.Errorf("%s has a writable root", pod.Name)
	}
	if len(spec.Command) == 0 {
		spec.Command = []string{"/usr/bin/prime"} // the image's entry point, as TestImages checks
	}
	c := &container{name: pod.Name + "." + pod.Spec.Subdomain + domain, command: slices.Concat(spec.Command, spec.Args),
		user: fmt.Sprintf("%d:%d", *security.RunAsUser, *security.RunAsGroup)}
	for _, m := range spec.VolumeMounts {
		volume := pod.Spec.Volumes[slices.IndexFunc(pod.Spec.Volumes, func(v core.Volume) bool { return v.Name == m.Name })]
		dir, mode := k.t.TempDir(), "rw:"
		if volume.Projected != nil {
			k.project(dir, volume.Projected)
			mode = "ro:"
		}
		must(k.t, "chgrp", "-hR", fmt.Sprint(*security.FSGroup), dir)
		must(k.t, "chmod", "2775", dir)
		c.mounts = append(c.mounts, mode+dir+":"+m.MountPath)
	}
	return c
}

// project writes the files of a projected volume as the kubelet does: owned by root, and behind symbolic links.
func (k kubelet) project(dir string, volume *core.ProjectedVolumeSource) {
	add := func(name, text string) {
		write(k.t, filepath.Join(dir, "..data", name), text, os.FileMode(*volume.DefaultMode))
		must(k.t, "ln", "-s", "..data/"+name, filepath.Join(dir, name))
	}
	for _, source := range volume.Sources {
		for _, secret := range k.secrets {
			if source.Secret != nil && source.Secret.Name == secret.Name {
				for name, text := range secret.Data {
					add(name, string(text))
				}
			}
		}
		for _, config := range k.configs {
			if source.ConfigMap != nil && source.ConfigMap.Name == config.Name {
				for name, text := range config.Data {
					add(name, text)
				}
			}
		}
	}
}

// passesProbes waits until a pod's startup, liveness and readiness probes have succeeded.
func passesProbes(t *testing.T, pod core.Pod, address string) {
	t.Helper()
	spec := pod.Spec.Containers[0]
	for _, probe := range []*core.Probe{spec.StartupProbe, spec.LivenessProbe, spec.ReadinessProbe} {
		if probe == nil {
			t.Fatalf("%s needs a startup, a liveness and a readiness probe", pod.Name)
		}
		i := slices.IndexFunc(spec.Ports, func(p core.ContainerPort) bool { return p.Name == probe.HTTPGet.Port.StrVal })
		if i < 0 {
			t.Fatalf("%s has no port %s", pod.Name, probe.HTTPGet.Port.StrVal)
		}
		request(t, nil, fmt.Sprintf("http://%s:%d%s", address, spec.Ports[i].ContainerPort, probe.HTTPGet.Path), "")
	}
}
