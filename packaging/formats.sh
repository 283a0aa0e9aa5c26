# shellcheck shell=bash
# The package formats of tools/dist. Each function packs a tree with bin/ and share/, so all formats contain the same binaries.
# They read $version, $glibc and $work, and write to $out.

# pack_archive TREE
pack_archive() {
    local name=${1##*/}
    tar --create --directory "$work" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" "$name" |
        gzip --no-name >"$out/$name.tar.gz"
}

# pack_deb TREE ARCHITECTURE
pack_deb() {
    local root=$work/deb-$2 architecture=amd64 maintainer
    local doc=$root/usr/share/doc/gossip-rs
    [[ $2 == x86_64 ]] || architecture=arm64
    maintainer=$(packaging/deb/maintainer)
    mkdir -p "$root/DEBIAN"
    cp -r "$1" "$root/usr"
    mv "$root/usr/share/zsh/site-functions" "$root/usr/share/zsh/vendor-completions"
    cat "$doc/LICENSE" "$doc/THIRD-PARTY-LICENSES" >"$doc/copyright"
    rm "$doc/LICENSE" "$doc/THIRD-PARTY-LICENSES"
    mv "$doc/CHANGELOG.md" "$doc/changelog"
    gzip -9 --no-name "$doc/changelog" "$root"/usr/share/man/man1/*
    install -D --mode=644 --target-directory="$root/lib/systemd/system" packaging/deb/*.{service,timer}
    install -D --mode=644 --target-directory="$root/usr/share/gossip-rs" packaging/deb/node.env deploy/prometheus/alerts.yml
    install -d "$root/etc/gossip"
    install packaging/deb/{postinst,prerm,postrm} "$root/DEBIAN/"
    (cd "$root" && find lib usr -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums)
    cat >"$root/DEBIAN/control" <<CONTROL
Package: gossip-rs
Version: $version
Architecture: $architecture
Maintainer: $maintainer
Installed-Size: $(du -sk --apparent-size "$root" | cut -f 1)
Depends: libc6 (>= $glibc), passwd
Recommends: ca-certificates, git
Section: net
Priority: optional
Description: shard-lease service, job runner and secret scanner
 gossip-rs decides which worker processes which shard of a long job.
 This package has the server, gossipctl, gossip-scan and gossip-verify.
CONTROL
    # Older versions of dpkg cannot read zstd, which is the default on Ubuntu.
    dpkg-deb --root-owner-group -Zxz -z3 --build "$root" "$out/gossip-rs_${version}_$architecture.deb"
}

# pack_wheels TREE ARCHITECTURE
pack_wheels() {
    local package=$work/wheel-gossip-rs-$2/gossip_rs
    pack_wheel "$1" "$2" gossip-scan 'Finds leaked secrets in files, buckets and git history' '' gossip-scan
    install -D --mode=644 --target-directory="$package" crates/apps/python/gossip_rs/{*.py,py.typed}
    install -D --mode=644 --target-directory="$package/_fork" crates/apps/python/gossip_rs/_fork/*.py
    pack_wheel "$1" "$2" gossip-rs 'Runs a function or a command for every item of a job, on many machines' \
        $'Requires-Python: >=3.15\nRequires-Dist: cloudpickle>=3.1.3' gossipctl gossip-worker
}

# pack_wheel TREE ARCHITECTURE NAME SUMMARY MORE_METADATA PROGRAM...
pack_wheel() {
    local root=$work/wheel-$3-$2 program
    local base=$root/${3//-/_}-$version
    for program in "${@:6}"; do install -D "$1/bin/$program" "$base.data/scripts/$program"; done
    install -D --mode=644 --target-directory="$base.dist-info/licenses" "$1"/share/doc/gossip-rs/{LICENSE,THIRD-PARTY-LICENSES}
    cat >"$base.dist-info/METADATA" <<METADATA
Metadata-Version: 2.4
Name: $3
Version: $version
Summary: $4
License-Expression: Apache-2.0
License-File: LICENSE
License-File: THIRD-PARTY-LICENSES
METADATA
    [[ -z $5 ]] || echo "$5" >>"$base.dist-info/METADATA"
    cat >"$base.dist-info/WHEEL" <<WHEEL
Wheel-Version: 1.0
Generator: gossip-rs
Root-Is-Purelib: false
Tag: py3-none-manylinux_${glibc/./_}_$2
Tag: py3-none-manylinux2014_$2
WHEEL
    wheel pack --dest-dir "$out" "$root"
}

# pack_image TREE ARCHITECTURE
pack_image() {
    docker build --file packaging/Dockerfile --build-arg "BASE=${GOSSIP_IMAGE_BASE:-debian:trixie-slim}" \
        --label "org.opencontainers.image.version=$version" --tag "gossip-rs:$version" "$1"
    docker save "gossip-rs:$version" | gzip --fast --no-name >"$out/gossip-rs-$version-$2-image.tar.gz"
}
