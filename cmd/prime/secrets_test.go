package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/receipt"
)

// TestPrivateKeyInError passes secrets where a path, an address or a public file belongs.
func TestPrivateKeyInError(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir)
	keyFile, bodyFile := filepath.Join(dir, "client.key"), filepath.Join(dir, "body")
	text, _ := os.ReadFile(keyFile)
	file := string(text)
	block := file[strings.Index(file, "-----"):]
	body := strings.Split(block, "\n")[1]
	if err := os.WriteFile(bodyFile, []byte(body), 0o600); err != nil {
		t.Fatal(err)
	}
	check := func(what any, said string) {
		t.Helper()
		if said == "" || strings.Contains(said, body[24:34]) || strings.Contains(said, "hunter2") {
			t.Errorf("%.60q: %s", what, said)
		}
	}
	refused := func(args ...string) {
		t.Helper()
		r := command(args...)
		if check(args, r.out+r.err); r.code == exitDone {
			t.Errorf("%.60q succeeds", args)
		}
	}
	for _, key := range []string{file, block, strings.ReplaceAll(block, "\n", ""), body} {
		refused("submit", "--dir", dir, "--key", key, "x")
		refused("proxy", "--dir", dir, "--tls-key="+key)
		refused("change", "--dir", dir, "--dry-run", "--add-client", key)
		refused("recover", "--dir", filepath.Join(dir, "r1"), "--why="+key)
		refused(key)
		var errs [7]error
		_, errs[0] = config.ReadKey(key)
		_, errs[1] = config.Load(key)
		_, errs[2] = config.ReadClients(key)
		_, errs[3] = manage.CheckBackup(t.Context(), key, manage.TrustNone)
		_, errs[4] = receipt.LoadTrust(key)
		_, errs[5] = client.Load(filepath.Join(dir, config.ClusterFile), key)
		_, errs[6] = follow.Load(filepath.Join(dir, config.ClusterFile), key)
		for i, err := range errs {
			check(fmt.Sprint("call ", i), err.Error())
		}
	}
	for _, key := range []string{keyFile, bodyFile} {
		refused("change", "--dir", dir, "--dry-run", "--add-client", key)
		refused("init", "--dir", dir+"2", "--hosts", key)
		refused("status", "--dir", key)
	}
	if err := os.WriteFile(bodyFile, []byte("hunter2"+strings.Repeat("A", 36)+"=\n"), 0o600); err != nil { // a share
		t.Fatal(err)
	}
	refused("status", "--dir", bodyFile)
	proxy := []string{"proxy", "--dir", dir, "--key", keyFile}
	refused(append(proxy, "--listen", "127.0.0.1:0", "--token-file", "hunter2hunter2hunter2")...)
	refused(append(proxy, "--listen", "http://anna:hunter2@127.0.0.1:0")...)
	refused("keygen", "--dir", dir+"3", "--id", "1", "--host", "127.0.0.1", "--device", "PKCS11:?pin-value=hunter2")
	check("retry", (&submitCmd{}).again(updateNumber{}, []byte(block)))

	if r := command("submit", "--dir", dir, "--key", "missing.key", "--", block); !strings.Contains(r.err, "missing.key") {
		t.Errorf("an update may contain a key, and a wrong path is named: %s", r.err)
	}
}
