#!/usr/bin/env bash
# Tags HEAD as a release of the main module and of the nested modules that users install. It creates either all tags or
# none, and pushes nothing. README.md in this directory has the whole procedure.
set -euo pipefail
cd "$(dirname "$0")/../.."

fail() {
	echo "cannot tag a release: $*" >&2
	exit 1
}

module=github.com/primebft/prime
source=internal/sys/build/build.go
version=$(sed -n 's/^const Version = "\(.*\)"$/\1/p' "$source")
nested=(cmd/prime-pkcs11 cmd/prime-etcd sqlite)
tags=("v$version" "${nested[@]/%//v$version}")

[[ $version =~ ^1\.[0-9]+\.[0-9]+$ ]] || fail "the version is $version; set it to 1.MINOR.PATCH in $source"
[ "$(grep -m1 '^## ' CHANGELOG.md)" = "## $version" ] || fail "the first heading in CHANGELOG.md must be '## $version'"
[ -z "$(git status --porcelain)" ] || fail "the checkout has uncommitted changes"
for tag in "${tags[@]}"; do
	[ -z "$(git tag --list "$tag")" ] || fail "the tag $tag exists; never move a tag, raise the version instead"
done

# The tags are made in a clone, so that a failure leaves nothing behind.
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
clone=$work/clone
git clone -q --no-tags --no-checkout . "$clone"
git -C "$clone" checkout -q --detach "$(git rev-parse HEAD)"
for setting in user.name user.email user.signingKey gpg.format tag.gpgSign; do
	if value=$(git config "$setting"); then git -C "$clone" config "$setting" "$value"; fi
done
git -C "$clone" tag -a -m "Prime $version" "v$version"

# `go install` refuses a replace directive, and `go get` ignores it. So a nested module is tagged on an extra commit,
# outside any branch, in which it requires this release. The go command computes the checksums from the clone, with an
# empty module cache: the user's cache must not keep a version that may never be published.
download=$(cd "$work" && GOMODCACHE=$work/modules GOFLAGS=-modcacherw GOPROXY=direct GOSUMDB=off GOWORK=off \
	GIT_ALLOW_PROTOCOL=file GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="url.file://$clone.insteadOf" \
	GIT_CONFIG_VALUE_0="https://$module" go mod download -json "$module@v$version") ||
	fail "the go command does not accept $module@v$version: $download"
field() { sed -n "s/^[[:space:]]*\"$1\": \"\([^\"]*\)\".*/\1/p" <<<"$download"; }
for dir in "${nested[@]}"; do
	go -C "$clone/$dir" mod edit -dropreplace "$module" -require "$module@v$version"
	printf '%s\n' "$module v$version $(field Sum)" "$module v$version/go.mod $(field GoModSum)" \
		>>"$clone/$dir/go.sum"
	git -C "$clone" commit -q -a -m "${dir#cmd/}: require Prime $version"
	git -C "$clone" tag -a -m "${dir#cmd/} $version" "$dir/v$version"
done

git fetch -q --atomic "$clone" 'refs/tags/*:refs/tags/*'
echo "Tagged. To publish the release, run:"
echo "  git push --atomic origin ${tags[*]}"
