# The deb and the rpm, which "make packages" builds in the root of the repository.
name: metasrv
arch: ${GOARCH}
version: ${VERSION}
release: "1"
section: database
priority: optional
maintainer: The metasrv maintainers <https://github.com/metasrv/metasrv>
homepage: https://github.com/metasrv/metasrv
license: Apache-2.0
description: |-
  metadata server of a distributed time-series database
  metasrv stores which tables exist, tells frontends where to write and read,
  and decides which datanode holds which part of a table. This package has the
  server, the operator's tool metactl, and a unit for systemd.

contents:
  - src: bin/static/metasrv
    dst: /usr/bin/metasrv
    file_info: {mode: 0755}
  - src: bin/static/metactl
    dst: /usr/bin/metactl
    file_info: {mode: 0755}
  - src: deploy/systemd/metasrv.service
    dst: /usr/lib/systemd/system/metasrv.service
    file_info: {mode: 0644}
  # An upgrade keeps a changed file. This one has only a few settings, because each change to it has
  # people compare the two files.
  - src: deploy/packages/metasrv.toml
    dst: /etc/metasrv/metasrv.toml
    type: config|noreplace
    file_info: {mode: 0644}
  - src: deploy/prometheus/metasrv.rules.yaml
    dst: /usr/share/metasrv/prometheus/metasrv.rules.yaml
    file_info: {mode: 0644}
  - src: deploy/grafana/metasrv.json
    dst: /usr/share/metasrv/grafana/metasrv.json
    file_info: {mode: 0644}
  - src: bin/share/man/man1/*.1
    dst: /usr/share/man/man1
    file_info: {mode: 0644}
  - src: bin/share/bash-completion/completions/*
    dst: /usr/share/bash-completion/completions
    file_info: {mode: 0644}
  - src: bin/share/fish/vendor_completions.d/*
    dst: /usr/share/fish/vendor_completions.d
    file_info: {mode: 0644}
  # Debian's zsh looks in another folder.
  - src: bin/share/zsh/site-functions/*
    dst: /usr/share/zsh/vendor-completions
    file_info: {mode: 0644}
    packager: deb
  - src: bin/share/zsh/site-functions/*
    dst: /usr/share/zsh/site-functions
    file_info: {mode: 0644}
    packager: rpm
  - src: deploy/packages/needrestart.conf
    dst: /etc/needrestart/conf.d/metasrv.conf
    type: config
    file_info: {mode: 0644}
    packager: deb
  - src: deploy/packages/copyright
    dst: /usr/share/doc/metasrv/copyright
    file_info: {mode: 0644}
    packager: deb
  - src: bin/licences/THIRD-PARTY-NOTICES
    dst: /usr/share/doc/metasrv/THIRD-PARTY-NOTICES
    file_info: {mode: 0644}
    packager: deb
  - src: bin/licences/THIRD-PARTY-NOTICES
    dst: /usr/share/licenses/metasrv/THIRD-PARTY-NOTICES
    type: license
    file_info: {mode: 0644}
    packager: rpm
  - src: LICENSE
    dst: /usr/share/licenses/metasrv/LICENSE
    type: license
    file_info: {mode: 0644}
    packager: rpm

scripts:
  postinstall: deploy/packages/postinstall
  preremove: deploy/packages/preremove
  postremove: deploy/packages/postremove

# Backups to a store with https need the certificates.
recommends: [ca-certificates]
rpm:
  buildhost: localhost
overrides:
  deb:
    depends: [passwd]
  rpm:
    depends: [shadow-utils]
