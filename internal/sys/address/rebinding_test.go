package address

import (
	"net"
	"os"
	"testing"

	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sys/vfs"
)

func TestMonitoringNamesAreNotRebound(t *testing.T) {
	machine, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	defer vfs.Mount("/etc", memfs.New("/etc"))()
	hosts := "127.0.0.1 localhost other.example\n\n127.0.1.1\tr1.plant.example r1 # old.example\n"
	if err := vfs.WriteFile(hostsFile, []byte(hosts), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		local, host string
		want        bool
	}{
		{"127.0.0.1", "host.docker.internal:8100", false},
		{"127.0.0.1", "host.containers.internal:8100", false},
		{"127.0.0.1", "r1.LOCALHOST.:8100", false},
		{"127.0.0.1", "host.docker.internal.page.example", true},
		{"127.0.0.1", "notlocalhost", true},
		{"127.0.0.1", machine + ".page.example", true},
		{"127.0.1.1", "R1.plant.example:8100", false},
		{"127.0.1.1", machine + ".page.example", true},
		{"127.0.1.1", "other.example", true},
		{"127.0.1.1", "old.example", true},
		{"127.0.1.1", "page.example", true},
	} {
		if got := Rebound(&net.TCPAddr{IP: net.ParseIP(test.local)}, test.host); got != test.want {
			t.Errorf("%s at %s: got %t", test.host, test.local, got)
		}
	}
}
