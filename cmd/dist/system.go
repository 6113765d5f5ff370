package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm"
)

// documents is where packages put what is to be read.
const documents = "/usr/share/doc/prime"

// packageEpoch makes package managers sort 1.x after release 3, which was numbered 2.0.0. It must never be removed.
const packageEpoch = "1"

// packages makes the .deb and the .rpm for one architecture, and returns their names.
func (r *release) packages(program, arch string) ([]string, error) {
	var names []string
	for _, format := range []string{"deb", "rpm"} {
		packager, err := nfpm.Get(format)
		if err != nil {
			return nil, err
		}
		info := nfpm.WithDefaults(r.info(program, arch, format))
		if err := nfpm.PrepareForPackager(info, format); err != nil {
			return nil, err
		}
		name := packager.ConventionalFileName(info)
		write := func(w io.Writer) error { return packager.Package(info, w) }
		if err := create(filepath.Join(r.out, name), write); err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, nil
}

// info says what a package is and has.
func (r *release) info(program, arch, format string) *nfpm.Info {
	own := func(name string) string { return filepath.Join(r.source, "cmd", "dist", "files", name) }
	info := &nfpm.Info{
		Name: "prime", Arch: arch, Platform: "linux", Epoch: packageEpoch, Version: r.version, Release: "1",
		Section: "net", Priority: "optional",
		Maintainer: "The Prime project <https://github.com/primebft/prime>", Homepage: "https://github.com/primebft/prime",
		License: "Apache-2.0", MTime: r.date, DisableGlobbing: true,
		Description: "Byzantine replication with bounded delay, even while under attack\n" +
			"Prime replicates a service over machines some of which may be compromised.",
		Overridables: nfpm.Overridables{
			Scripts: nfpm.Scripts{PostInstall: own("postinstall.sh"), PreRemove: own("preremove.sh"),
				PostRemove: own("postremove.sh")},
			Depends: []string{"passwd"},
			RPM:     nfpm.RPM{BuildHost: "localhost", Summary: "Byzantine replication with bounded delay", Group: "Unspecified"},
		},
	}
	add := func(from, to string, mode os.FileMode, kind string) {
		info.Contents = append(info.Contents, &files.Content{Source: from, Destination: to, Type: kind,
			FileInfo: &files.ContentFileInfo{Owner: "root", Group: "root", Mode: mode, MTime: r.date}})
	}
	add(program, "/usr/bin/prime", 0o755, files.TypeFile)
	add(own("prime@.service"), "/usr/lib/systemd/system/prime@.service", 0o644, files.TypeFile)
	add(own("tpm.conf"), documents+"/examples/prime@.service.d/tpm.conf", 0o644, files.TypeFile)
	completion := map[string]string{"completion/bash": "/usr/share/bash-completion/completions/prime",
		"completion/fish": "/usr/share/fish/vendor_completions.d/prime.fish",
		"completion/zsh":  "/usr/share/zsh/site-functions/_prime"}
	if format == "deb" {
		completion["completion/zsh"] = "/usr/share/zsh/vendor-completions/_prime"
		add(own("needrestart.conf"), "/etc/needrestart/conf.d/prime.conf", 0o644, files.TypeConfigNoReplace)
	} else {
		info.Depends = []string{"/usr/sbin/useradd"}
	}
	for _, f := range r.shared {
		to := documents + "/" + f.to
		if page, ok := strings.CutPrefix(f.to, "man1/"); ok {
			to = "/usr/share/man/man1/" + page
		} else if place, ok := completion[f.to]; ok {
			to = place
		} else if f.to == "LICENSE" && format == "deb" {
			to = documents + "/copyright"
		}
		add(f.from, to, f.mode, files.TypeFile)
	}
	return info
}
