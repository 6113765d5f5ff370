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

// libraryDir is where packages put programs that are not in the PATH.
const libraryDir = "/usr/lib/prime"

// manualPages is where packages put the sections of the manual pages.
const manualPages = "/usr/share/man/"

const maintainer = "The Prime project <https://github.com/primebft/prime>"

// units are the systemd units in the packages.
var units = []string{"prime@.service", "prime-etcd-replica@.service", "prime-etcd-frontend@.service"}

// packageEpoch makes package managers sort 1.x after release 3, which was numbered 2.0.0. It must never be removed.
const packageEpoch = "1"

// packages makes the .deb and the .rpm for one architecture, and returns their names.
func (r *release) packages(v variant, arch string) ([]string, error) {
	var names []string
	for _, format := range []string{"deb", "rpm"} {
		packager, err := nfpm.Get(format)
		if err != nil {
			return nil, err
		}
		contents, err := r.contents(v, format)
		if err != nil {
			return nil, err
		}
		info := nfpm.WithDefaults(r.info(v, contents, arch, format))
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
func (r *release) info(v variant, contents files.Contents, arch, format string) *nfpm.Info {
	info := &nfpm.Info{
		Name: v.name, Arch: arch, Platform: "linux", Epoch: packageEpoch, Version: r.version, Release: "1",
		Section: "net", Priority: "optional",
		Maintainer: maintainer, Homepage: "https://github.com/primebft/prime",
		License: "Apache-2.0", MTime: r.date, DisableGlobbing: true,
		Description: "Byzantine replication with bounded delay, even while under attack\n" +
			"Prime replicates a service over machines some of which may be compromised.\n" +
			"The package includes prime-etcd, an etcd-compatible store built on Prime." + v.note,
		Overridables: nfpm.Overridables{
			Contents: contents, Conflicts: []string{v.conflicts},
			Scripts: nfpm.Scripts{PostInstall: r.own("postinstall.sh"), PreRemove: r.own("preremove.sh"),
				PostRemove: r.own("postremove.sh")},
			Depends: []string{"passwd"},
			RPM:     nfpm.RPM{BuildHost: "localhost", Summary: "Byzantine replication with bounded delay", Group: "Unspecified"},
		},
	}
	if format == "rpm" {
		info.Depends = []string{"/usr/sbin/groupadd", "/usr/sbin/useradd"}
	}
	return info
}

// own is the path of a file that only the packages use.
func (r *release) own(name string) string {
	return filepath.Join(r.source, "cmd", "dist", "files", name)
}

// contents lists the files of a package.
func (r *release) contents(v variant, format string) (files.Contents, error) {
	var contents files.Contents
	add := func(f file, kind string) {
		contents = append(contents, &files.Content{Source: f.from, Destination: f.to, Type: kind,
			FileInfo: &files.ContentFileInfo{Owner: "root", Group: "root", Mode: f.mode, MTime: r.date}})
	}
	list := []file{{r.own("tpm.conf"), documents + "/examples/prime@.service.d/tpm.conf", 0o644}}
	if own := "/usr/share/doc/" + v.name; own != documents {
		list = append(list, file{filepath.Base(documents), own, os.ModeSymlink | 0o777})
	}
	for _, f := range v.libraries {
		list = append(list, file{f.from, libraryDir + "/" + f.to, f.mode})
	}
	for _, p := range v.programs {
		list = append(list, file{p.from, "/usr/bin/" + p.to, p.mode})
	}
	for _, unit := range append(v.units, units...) {
		list = append(list, file{r.own(unit), "/usr/lib/systemd/system/" + unit, 0o644})
	}
	for _, f := range r.shared {
		list = append(list, file{f.from, installed(f.to, format), f.mode})
	}
	if format == "deb" {
		settings := "/etc/needrestart/conf.d/" + v.name + ".conf"
		add(file{r.own("needrestart.conf"), settings, 0o644}, files.TypeConfigNoReplace)
		var err error
		if list, err = r.forDebian(list); err != nil {
			return nil, err
		}
	}
	for _, f := range list {
		if f.mode.Type() == os.ModeSymlink {
			add(file{f.from, f.to, f.mode.Perm()}, files.TypeSymlink)
		} else {
			add(f, files.TypeFile)
		}
	}
	return contents, nil
}

// installed is the path at which a package installs the shared file with this path in the archives.
func installed(name, format string) string {
	zsh := "/usr/share/zsh/site-functions/_"
	if format == "deb" {
		zsh = "/usr/share/zsh/vendor-completions/_"
	}
	for _, program := range programNames {
		switch strings.TrimPrefix(name, completionDir(program)) {
		case "/bash":
			return "/usr/share/bash-completion/completions/" + program
		case "/fish":
			return "/usr/share/fish/vendor_completions.d/" + program + ".fish"
		case "/zsh":
			return zsh + program
		}
	}
	switch {
	case strings.HasPrefix(name, "man1/"):
		return manualPages + name
	case name == "LICENSE" && format == "deb":
		return documents + "/copyright"
	}
	return documents + "/" + name
}
