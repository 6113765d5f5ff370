package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	"sigs.k8s.io/yaml"
)

// TestKubernetes: the examples have only fields that Kubernetes knows, and each replica gets its own key and volume.
func TestKubernetes(t *testing.T) {
	t.Parallel()
	folder := filepath.Join("..", "..", "examples", "kubernetes-replicas")
	read := func(name string) [][]byte {
		text, err := os.ReadFile(filepath.Join(folder, name))
		if err != nil {
			t.Fatal(err)
		}
		return bytes.Split(text, []byte("\n---\n"))
	}
	parse := func(text []byte, into any) {
		if err := yaml.UnmarshalStrict(text, into); err != nil {
			t.Error(err)
		}
	}
	shared := read("cluster.yaml")
	var service core.Service
	var budget policy.PodDisruptionBudget
	parse(shared[0], &service)
	parse(shared[1], &budget)
	var set apps.StatefulSet
	parse(read("replica.yaml")[0], &set)
	labels := set.Spec.Template.Labels
	for name, want := range service.Spec.Selector {
		if labels[name] != want || budget.Spec.Selector.MatchLabels[name] != want {
			t.Errorf("the pods' label %s is %q, and the service or the budget selects others", name, labels[name])
		}
	}
	hosts := string(read("hosts")[0])
	if name := "1 " + set.Name + "-0." + set.Spec.ServiceName + "."; !strings.Contains(hosts, name) {
		t.Errorf("hosts does not have %q, which is how the first pod is called:\n%s", name, hosts)
	}
	pod := set.Spec.Template.Spec
	mounts := map[string]bool{}
	for _, v := range pod.Volumes {
		mounts[v.Name] = true
		if v.Projected == nil {
			continue
		}
		for _, s := range v.Projected.Sources {
			if s.Secret != nil && !strings.HasPrefix(s.Secret.Name, set.Name+"-") {
				t.Errorf("the secret %s is not named after the replica %s", s.Secret.Name, set.Name)
			}
		}
	}
	for _, v := range set.Spec.VolumeClaimTemplates {
		mounts[v.Name] = true
	}
	for _, c := range append(pod.InitContainers, pod.Containers...) {
		for _, m := range c.VolumeMounts {
			if !mounts[m.Name] {
				t.Errorf("the container %s mounts %s, which does not exist", c.Name, m.Name)
			}
		}
	}
}

// TestCompose: docker-compose takes the file.
func TestCompose(t *testing.T) {
	t.Parallel()
	tool(t, "docker-compose")
	for _, file := range []string{"compose.yaml", "etcd/compose.yaml"} {
		c := exec.Command("docker-compose", "-f", "../../examples/compose/"+file, "config", "--quiet")
		c.Env = append(os.Environ(), "PRIME_USER=1000:1000")
		text, err := c.CombinedOutput()
		if err != nil || len(text) > 0 {
			t.Errorf("%s: %v\n%s", file, err, text)
		}
	}
}

// TestExamplesVersion: the examples name the image of this version.
func TestExamplesVersion(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile(filepath.Join("..", "..", "internal", "sys", "build", "build.go"))
	if err != nil {
		t.Fatal(err)
	}
	version := regexp.MustCompile(`const Version = "(.*)"`).FindSubmatch(source)
	for _, name := range []string{"examples/compose/compose.yaml", "examples/compose/README.md",
		"examples/kubernetes-replicas/replica.yaml", "examples/kubernetes-replicas/README.md",
		"examples/compose/etcd/compose.yaml", "examples/kubernetes-replicas/etcd/replica.yaml",
		"examples/kubernetes-replicas/etcd/frontend.yaml"} {
		text, err := os.ReadFile(filepath.Join("..", "..", name))
		if err != nil {
			t.Fatal(err)
		}
		images := regexp.MustCompile(`prime:(\d+\.\d+\.\d+)`).FindAllSubmatch(text, -1)
		if len(images) == 0 {
			t.Errorf("%s names no image", name)
		}
		for _, image := range images {
			if !bytes.Equal(image[1], version[1]) {
				t.Errorf("%s names the image %s, and this is version %s", name, image[0], version[1])
			}
		}
	}
}
