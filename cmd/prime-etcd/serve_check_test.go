package main

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/internal/certs"
	"github.com/primebft/prime/cmd/prime-etcd/internal/front"
)

func TestOneStartReportsAllRefusals(t *testing.T) {
	wrong := []string{"--snapshot-count=1", "--experimental-memory-mlock", "--unknown-one=1", "--unknown-two",
		"--bcrypt-cost=99", "--auth-token-ttl=0", "--log-format=xml", "--grpc-keepalive-timeout=soon", "--cors=a",
		"--tls-min-version=1", "--tls-max-version=2", "--listen-client-urls=https://user:password@127.0.0.1:0",
		"--listen-metrics-urls=http://127.0.0.1:0?tls", "--auto-compaction-retention=x", "--enable-log-rotation",
		"--cert-file=missing", "--key-file=missing"}
	var out bytes.Buffer
	code := run(t.Context(), append([]string{"serve", "--dir", "none"}, wrong...), nil, &out, &out)
	for _, arg := range wrong {
		flag, _, _ := strings.Cut(arg, "=")
		if code != 2 || !strings.Contains(out.String(), flag) || strings.Count(out.String(), "\n") != len(wrong) {
			t.Fatalf("exit %d; want 2, and one line each for %s and the others:\n%s", code, flag, &out)
		}
	}
}

func TestRotationSettingsAreReadWhole(t *testing.T) {
	for text, valid := range map[string]bool{`{"MaxSize": 1}`: true, `{"maxsize": 1} {"maxage": 1}`: false,
		`{"maxsize": 1, "MaxSize": 2}`: false, `{"filename": "other"}`: false} {
		f := logFlags{LogRotation: true, LogOutputs: []string{"log"}, Rotation: text}
		if _, err := f.rotation(); (err == nil) != valid {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestExpiredCertificateIsReplacedOrReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const overAYear = 400 * 24 * time.Hour
		var log bytes.Buffer
		c := serveCmd{frontFlag: frontFlag{Dir: t.TempDir()}, tlsFlags: tlsFlags{AutoTLS: true, AutoTLSYears: 1}}
		o := front.Options{Log: slog.New(slog.NewTextHandler(&log, nil))}
		start := func() {
			if err := c.loadCertificates(&o, certs.Options{CertFile: c.CertFile, KeyFile: c.KeyFile}, nil); err != nil {
				t.Fatal(err)
			}
		}
		start()
		for i, event := range []func(){start, func() { o.CertificateExpiry() }} {
			<-time.After(overAYear)
			event()
			if strings.Count(log.String(), "replaced the expired") != i+1 || o.CertificateExpiry().Before(time.Now()) {
				t.Fatalf("the certificate is valid until %v:\n%s", o.CertificateExpiry(), &log)
			}
		}
		<-time.After(overAYear)
		dir := filepath.Join(c.Dir, "fixtures", "client")
		c.tlsFlags = tlsFlags{CertFile: filepath.Join(dir, "cert.pem"), KeyFile: filepath.Join(dir, "key.pem")}
		if start(); !strings.Contains(log.String(), "the certificate has expired") {
			t.Errorf("no warning of an expired --cert-file:\n%s", &log)
		}
	})
}

func TestSettingsKeepSecrets(t *testing.T) {
	key := "-----BEGIN PRIVATE KEY-----\nhunter2hunter2hunter2\n-----END PRIVATE KEY-----\n"
	for _, variable := range []string{"ETCD_KEY_FILE", "ETCD_CORS", "ETCD_CONFIG_FILE", "ETCD_ADVERTISE_CLIENT_URLS"} {
		for _, value := range []string{key, "https://anna:hunter2@127.0.0.1:0"} {
			t.Setenv(variable, value)
			var out bytes.Buffer
			if run(t.Context(), []string{"serve", "--dir", "none"}, nil, &out, &out) != 2 ||
				strings.Contains(out.String(), "hunter2") {
				t.Errorf("%s: %s", variable, &out)
			}
		}
		os.Unsetenv(variable)
	}
}

func TestRootKeepsTheOwnerOfTheCertificate(t *testing.T) {
	const user = 65534
	dir := t.TempDir()
	if runtime.GOOS != "linux" || os.Geteuid() != 0 || os.Chown(dir, user, user) != nil {
		t.Skip("needs root on Linux")
	}
	cert, key, err := tlsFlags{AutoTLSYears: 1}.selfSigned(dir, nil)
	for _, path := range []string{cert, key, filepath.Dir(key)} {
		if info, missing := os.Stat(path); missing != nil || info.Sys().(*syscall.Stat_t).Uid != user {
			t.Errorf("%s does not belong to the directory's owner: %v", path, err)
		}
	}
}
