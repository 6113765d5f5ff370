package main

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/prime-etcd/internal/settings"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/vnet"
)

func TestServeHasTheFlagsOfTheTable(t *testing.T) {
	var help bytes.Buffer
	run(t.Context(), []string{"serve", "--help"}, nil, &help, &help)
	for _, s := range settings.All() {
		has := regexp.MustCompile("  --" + s.Flag + `[=\s]`).MatchString(help.String())
		if has != (s.Instead == "") {
			t.Errorf("--%s: in the help of serve: %v; refused in the table: %q", s.Flag, has, s.Instead)
		}
	}
}

func TestServeRefusesSettingsWithoutEffect(t *testing.T) {
	const cert = "--cert-file c --key-file k "
	for flags, words := range map[string]string{
		"--tls-min-version TLS1.3":                                  "TLS requires both",
		"--cipher-suites TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256":     "TLS requires both",
		"--listen-client-urls https://127.0.0.1:0":                  "TLS requires --cert-file",
		"--listen-client-urls 127.0.0.1:0":                          "must be a URL",
		"--listen 127.0.0.1:0 --listen-client-urls http://[::1]:0":  "only one",
		"--cors example.com":                                        "an origin",
		"--grpc-keepalive-timeout=-1s":                              "negative",
		cert + "--auto-tls":                                         "only one",
		cert + "--client-crl-file r":                                "requires --trusted-ca-file",
		cert + "--client-cert-allowed-hostname h":                   "requires --trusted-ca-file",
		cert + "--listen-client-urls http://127.0.0.1:0":            "would be ignored",
		cert + "--tls-min-version TLS1.1":                           "must be TLS1.2 or TLS1.3",
		cert + "--tls-min-version TLS1.3 --tls-max-version TLS1.2":  "higher",
		cert + "--tls-min-version TLS1.3 --cipher-suites TLS_OTHER": "cannot be chosen",
		cert + "--cipher-suites TLS_OTHER":                          "TLS_OTHER",
	} {
		var out bytes.Buffer
		code := run(t.Context(), strings.Fields("serve --dir none "+flags), nil, &out, &out)
		if code != 2 || !strings.Contains(out.String(), words) {
			t.Errorf("%s: exit %d, %s; want %q", flags, code, &out, words)
		}
	}
}

func TestAdvertisedURLsAreReachable(t *testing.T) {
	for _, test := range []struct{ given, listening, want string }{
		{"", "http://[::]:1 https://0.0.0.0:2", "http://192.0.2.7:1 https://192.0.2.7:2"},
		{"", "http://127.0.0.1:1 unix:///s https://192.0.2.8:1", "https://192.0.2.8:1"},
		{"", "http://127.0.0.1:1 unix:///s", "http://127.0.0.1:1"},
		{"", "unix:///s", "unix:///s"},
		{"http://0.0.0.0:1 http://:2 https://front:3", "http://[::]:1",
			"http://192.0.2.7:1 http://192.0.2.7:2 https://front:3"},
	} {
		got := advertised(slog.New(slog.DiscardHandler), strings.Fields(test.given), strings.Fields(test.listening),
			func() string { return "192.0.2.7" })
		if strings.Join(got, " ") != test.want {
			t.Errorf("%+v: %v", test, got)
		}
	}
}

// boundTo is a listener that only has an address.
type boundTo struct {
	net.Listener
	address string
}

func (b boundTo) Addr() net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(b.address)) }

func TestExposedPortsAndOwnNames(t *testing.T) {
	for _, test := range []struct {
		url, bound        string
		verifies, exposed bool
	}{
		{"http://front:1", "127.0.0.1:1", false, false},
		{"http://front:1", "[::]:1", true, true},
		{"https://front:1", "192.0.2.7:1", false, true},
		{"https://front:1", "192.0.2.7:1", true, false},
	} {
		all, err := listenFlags{ClientURLs: []string{test.url}, ListenMetrics: "metrics:2"}.endpoints(true)
		if err != nil {
			t.Fatal(err)
		}
		all[0].listener, all[1].listener = boundTo{address: "192.0.2.7:2"}, boundTo{address: test.bound}
		names := strings.Join(ports(all).ownNames([]string{"http://etcd.example:3", "unix://socket:4"}), " ")
		if got := ports(all).exposed(test.verifies); got != test.exposed || names != "metrics front etcd.example" {
			t.Errorf("%+v: exposed: %v, names: %s", test, got, names)
		}
	}
}

func TestOnlyAStaleSocketIsReplaced(t *testing.T) {
	t.Chdir(t.TempDir())
	open := func(path string) (net.Listener, error) {
		return listenFlags{}.bind(endpoint{network: "unix", address: path})
	}
	if err := os.WriteFile("file", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	first, err := open("socket")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"file", "socket"} {
		if _, err := open(path); err == nil {
			t.Errorf("the %s in use is replaced", path)
		}
	}
	first.(*net.UnixListener).SetUnlinkOnClose(false) // as when the process is killed
	first.Close()
	second, err := open("socket")
	if err != nil {
		t.Fatal(err)
	}
	second.Close()
}

func TestSocketThatOthersCouldBindIsRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Chmod(".", 0o777); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{"socket": "chmod o-w", "@prime-etcd-test": "abstract"} {
		_, err := listenFlags{}.bind(endpoint{network: "unix", address: path})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
}

// twoAddresses resolves every name to two loopback addresses.
type twoAddresses struct{ vnet.Network }

func (twoAddresses) LookupNetIP(context.Context, string, string) ([]netip.Addr, error) {
	return []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("::1")}, nil
}

func TestListensAtEveryAddressOfAName(t *testing.T) {
	held, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skipf("this machine has no ::1: %v", err)
	}
	defer held.Close()
	defer vnet.Use(twoAddresses{})()
	_, port, _ := net.SplitHostPort(held.Addr().String())
	other := endpoint{network: "tcp", address: held.Addr().String()} // of another flag, which keeps its address
	for at, want := range map[string]int{"front:0": 2, "front:" + port: 1} {
		l, err := listenFlags{ReusePort: true}.bind(endpoint{network: "tcp", address: at}, other)
		if err != nil {
			t.Fatal(err)
		}
		if got := address.Bound(l); len(got) != want {
			t.Errorf("%s is bound to %v", at, got)
		}
		_ = l.Close()
	}
}
