# Publishes the tag vVERSION: see "Releases" in CONTRIBUTING.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    permissions:
      contents: write
      packages: write
    env:
      # The registry's host and the path below it, in lower case.
      REGISTRY: ${{ vars.REGISTRY }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - uses: azure/setup-helm@v4
      - name: Check the version and the settings
        run: |
          version=${GITHUB_REF_NAME#v}
          echo "VERSION=$version" >>"$GITHUB_ENV"
          fail() { echo "::error::$1" && exit 1; }
          [ -n "$REGISTRY" ] || fail "Set the repository variable REGISTRY."
          grep -qxF "version = \"$version\"" Cargo.toml || fail "Cargo.toml does not have the version $version."
          awk -v version="$version" '/^## / { found = $2 == version && !/unreleased/; next } found' CHANGELOG.md >"$RUNNER_TEMP/notes.md"
          [ -s "$RUNNER_TEMP/notes.md" ] || fail "CHANGELOG.md has no dated section for $version."
      - name: Check the dependencies against RustSec's advisories
        run: |
          .ci/setup lint
          . .ci/env
          cargo deny --locked check --config .ci/deny.toml advisories licenses
      - name: Build the archives, packages and images
        run: make dist ARCH="x86_64 aarch64"
      - name: Test both binaries
        run: |
          tar -xzf "dist/tributary-$VERSION-x86_64.tar.gz" -C "$RUNNER_TEMP"
          export TRIBUTARY_BIN="$RUNNER_TEMP/tributary-$VERSION-x86_64/bin/tributary" TRIBUTARY_DIST="$PWD/dist"
          make check SUITE=e2e
          make check SUITE=machines ARGS="-k arm64"
      - name: Test the Debian and RPM packages
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" TRIBUTARY_DIST="$PWD/dist" make check SUITE=machines ARGS="-k test_packages"
      - name: Package the chart
        run: |
          sed -i -E "s|^(  repository:) \"?tributary\"?\$|\1 $REGISTRY/tributary|" deploy/helm/values.yaml
          grep -qF "repository: $REGISTRY/tributary" deploy/helm/values.yaml
          helm package deploy/helm --version "$VERSION" --app-version "$VERSION" --destination dist
          cd dist && sha256sum -- *.tgz >>SHA256SUMS
      - name: Push the image index and the chart
        env:
          REGISTRY_USER: ${{ vars.REGISTRY_USER || github.actor }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD || github.token }}
        run: |
          command -v skopeo >/dev/null || .ci/setup packages skopeo
          skopeo login --username "$REGISTRY_USER" --password-stdin "${REGISTRY%%/*}" <<<"$REGISTRY_PASSWORD"
          helm registry login --username "$REGISTRY_USER" --password-stdin "${REGISTRY%%/*}" <<<"$REGISTRY_PASSWORD"
          skopeo copy --all --preserve-digests "oci-archive:dist/tributary-$VERSION.oci.tar" "docker://$REGISTRY/tributary:$VERSION"
          helm push "dist/tributary-$VERSION.tgz" "oci://$REGISTRY/charts"
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --title "Tributary $VERSION" --notes-file "$RUNNER_TEMP/notes.md" dist/*
