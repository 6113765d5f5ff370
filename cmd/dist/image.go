package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/match"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// user is who runs in a container: nobody that a machine knows.
const user = 65532

// image writes an image with nothing in it but the programs, for docker load, podman load and skopeo.
func (r *release) image(name string, v variant, arch string) error {
	work, err := os.MkdirTemp("", "prime-image-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	image, err := r.container(v, arch)
	if err != nil {
		return err
	}
	tag := v.name + ":" + r.version
	folder, err := layout.Write(work, mutate.IndexMediaType(empty.Index, types.OCIImageIndex))
	if err != nil {
		return err
	}
	if err := folder.ReplaceImage(image, match.Name(tag), layout.WithAnnotations(map[string]string{
		"org.opencontainers.image.ref.name": tag, "io.containerd.image.name": "docker.io/library/" + tag,
	})); err != nil {
		return err
	}
	if err := legacy(work, image, tag); err != nil {
		return err
	}
	var files []file
	err = filepath.WalkDir(work, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		to, err := filepath.Rel(work, path)
		files = append(files, file{path, to, 0o644})
		return err
	})
	if err != nil {
		return err
	}
	slices.SortFunc(files, func(a, b file) int { return strings.Compare(a.to, b.to) })
	return create(filepath.Join(r.out, name), func(w io.Writer) error { return writeTar(w, "", files, r.date) })
}

// container is the image itself.
func (r *release) container(v variant, arch string) (v1.Image, error) {
	files := []file{{"", "tmp", os.ModeDir | os.ModeSticky | 0o777}, {"", "var/lib/prime", os.ModeDir | 0o700}}
	for _, p := range v.programs {
		files = append(files, file{p.from, "usr/bin/" + p.to, p.mode})
	}
	var content bytes.Buffer
	if err := writeTar(&content, "", files, r.date); err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(content.Bytes())), nil
	}, tarball.WithMediaType(types.OCILayer))
	if err != nil {
		return nil, err
	}
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	image, err := mutate.Append(base, mutate.Addendum{Layer: layer, History: v1.History{Created: v1.Time{Time: r.date},
		CreatedBy: "make dist"}})
	if err != nil {
		return nil, err
	}
	config, err := image.ConfigFile()
	if err != nil {
		return nil, err
	}
	config = config.DeepCopy()
	config.Architecture, config.OS, config.Created = arch, "linux", v1.Time{Time: r.date}
	config.Config = v1.Config{User: fmt.Sprintf("%d:%[1]d", user), Entrypoint: []string{"/usr/bin/prime"},
		Cmd: []string{"run", "--dir", "/var/lib/prime"}, Env: []string{"PATH=/usr/bin"}, WorkingDir: "/",
		StopSignal: "SIGTERM", Labels: map[string]string{
			"org.opencontainers.image.title":    v.name,
			"org.opencontainers.image.version":  r.version,
			"org.opencontainers.image.licenses": "Apache-2.0",
			"org.opencontainers.image.source":   "https://github.com/primebft/prime",
		}}
	return mutate.ConfigFile(image, config)
}

// legacy writes manifest.json, which older versions of docker read instead of the index.
func legacy(folder string, image v1.Image, tag string) error {
	manifest, err := image.Manifest()
	if err != nil {
		return err
	}
	blob := func(h v1.Hash) string { return "blobs/" + h.Algorithm + "/" + h.Hex }
	text, err := json.Marshal([]map[string]any{{"Config": blob(manifest.Config.Digest), "RepoTags": []string{tag},
		"Layers": []string{blob(manifest.Layers[0].Digest)}}})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(folder, "manifest.json"), text, 0o644)
}
