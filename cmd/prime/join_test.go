package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestWhoMayUseANewCluster: whoever makes a cluster hears whether anybody can submit to it and change it.
func TestWhoMayUseANewCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var public []string
	for _, id := range []string{"1", "2", "3", "4"} {
		must(t, "keygen", "--dir", filepath.Join(dir, "r"+id), "--id", id, "--host", "192.0.2."+id)
		public = append(public, filepath.Join(dir, "r"+id, "r"+id+".public.toml"))
	}
	join := func(id string, more ...string) result {
		return command(append(append([]string{"join", "--dir", filepath.Join(dir, "r"+id)}, more...), public...)...)
	}
	r := join("1")
	wantResult(t, r, exitDone, "warning: this cluster can execute no update", "--operator", "--replicas-submit")
	r = join("3", "--replicas-submit")
	wantResult(t, r, exitDone, "only the replicas may submit", "this cluster has no operators", "prime operators install")
	wantResult(t, join("4", "--replicas-submit", "--app", "etcd"), exitUsage, "omit --replicas-submit")
	wantResult(t, join("4", "--json"), exitDone, `"warning": "this cluster can execute no update`)
	keys := filepath.Join(dir, "keys")
	if err := os.WriteFile(keys, []byte("# nobody yet\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, flag := range []string{"--clients", "--operator"} {
		if r = join("2", flag, keys); r.code != exitUsage || !strings.Contains(r.err, flag) ||
			!strings.Contains(r.err, "lists no key") {
			t.Errorf("%s with an empty file: exit %d\n%s%s", flag, r.code, r.out, r.err)
		}
	}
	key := strings.TrimSpace(must(t, "operators", "keygen", filepath.Join(dir, "anna.key")))
	if err := os.WriteFile(keys, []byte(key+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r = join("2", "--clients", keys, "--operator", keys)
	if r.code != exitDone || !strings.Contains(r.out, "may submit: 1; the replicas may not\n") ||
		strings.Contains(r.out, "warning") || strings.Contains(r.out, "no operators") {
		t.Errorf("exit %d\n%s%s", r.code, r.out, r.err)
	}
}
