# The Debian and RPM packages. `pack` runs nfpm in a folder with these files and the unpacked archive.
# A package must own no file that a node uses, and its scripts only print: see decision 0036.
name: tributary
version: ${VERSION}
release: "1"
arch: ${ARCH}
section: net
license: Apache-2.0
maintainer: The Tributary maintainers
description: |-
  Span metrics from OpenTelemetry, behind a Prometheus API
  Run tributary-install to set up a node, or to upgrade it to this release.
  Installing or removing the package does not start, stop or change a node.
# A fixed time and host name make the packages reproducible.
mtime: 2000-01-01T00:00:00Z
rpm:
  buildhost: localhost
contents:
  - { src: bin/tributary, dst: /usr/bin/tributary, file_info: { mode: 0755 } }
  - { src: ../lib/tributary/install.sh, dst: /usr/bin/tributary-install, type: symlink }
  - { dst: /usr/lib/tributary, type: dir }
  - { src: install.sh, dst: /usr/lib/tributary/install.sh, file_info: { mode: 0755 } }
  - { src: lib/tributary/*, dst: /usr/lib/tributary/, file_info: { mode: 0644 } }
  - { dst: /usr/share/doc/tributary, type: dir }
  - { src: LICENSE, dst: /usr/share/doc/tributary/copyright, file_info: { mode: 0644 } }
  - { src: DEPENDENCIES.txt, dst: /usr/share/doc/tributary/DEPENDENCIES.txt, file_info: { mode: 0644 } }
  - { src: CHANGELOG.md, dst: /usr/share/doc/tributary/CHANGELOG.md, file_info: { mode: 0644 } }
  - { src: docs, dst: /usr/share/doc/tributary/docs, type: tree }
scripts:
  postinstall: installed.sh
  postremove: removed.sh
recommends: [ca-certificates]
overrides:
  deb:
    depends: ["libc6 (>= 2.28)"]
  rpm:
    depends: ["glibc >= 2.28", diffutils, findutils, gzip, tar, util-linux, /usr/sbin/useradd]
