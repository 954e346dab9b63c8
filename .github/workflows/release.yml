# For a tag such as v0.2.0: pushes the image to the repository's container registry, and attaches the archives of the
# binary, the Debian packages and the crate packages to a draft release.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  crates:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container: rust:1.100.1-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - name: Compare the tag with the version
        run: |
          id=$(cargo pkgid --package tidegate)
          if [ "v${id##*[#@]}" != "$GITHUB_REF_NAME" ]; then
            echo "the tag is $GITHUB_REF_NAME, but Cargo.toml has the version ${id##*[#@]}" >&2
            exit 1
          fi
      - run: cargo package --workspace --exclude tidegate-bench --exclude tidegate-features --exclude tidegate-sim --locked
      - uses: actions/upload-artifact@v4
        with:
          name: packages-crates
          path: target/package/*.crate
          if-no-files-found: error

  binaries:
    needs: crates
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 150
    # The binary needs at least the C library of the system that builds it.
    container:
      image: rust:1.100.1-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - run: cargo install --locked --version 3.8.0 cargo-deb
      - run: rustup component add llvm-tools
      - run: apt-get update && apt-get install -y --no-install-recommends curl nghttp2-client nginx-light
      - run: packaging/guided/build.sh
      - run: packaging/archive/build.sh target/guided/tidegate target/packages
      - run: packaging/deb/build.sh target/guided/tidegate target/packages
      - name: Unpack the archive
        working-directory: target/packages
        run: |
          sha256sum --check ./*.sha256
          tar -xzf ./*.tar.gz -C "$RUNNER_TEMP"
          "$RUNNER_TEMP"/tidegate-*/tidegate version
      - name: Install the package
        run: |
          apt-get update
          apt-get install -y ./target/packages/*.deb
          runuser -u tidegate -- tidegate check
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ matrix.runner }}
          path: target/packages
          if-no-files-found: error

  image:
    needs: crates
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, architecture: amd64 }
          - { runner: ubuntu-24.04-arm, architecture: arm64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 150
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: docker build --tag tidegate --build-arg GUIDED=yes --build-arg "TIDEGATE_COMMIT=$(git rev-parse --short HEAD)" .
      - name: Run the cluster of the compose file
        run: |
          printf '%s=%s\n' POSTGRES_PASSWORD "$(openssl rand -hex 32)" TIDEGATE_CLUSTER_SECRET "$(openssl rand -hex 32)" >.env
          docker compose up --no-build --wait node1 node2 node3
          curl --fail-with-body '127.0.0.1:8001/consumers?wait=all' -d username=ann
          curl --fail-with-body --retry 5 --retry-all-errors 127.0.0.1:8021/consumers/ann
          docker compose down --volumes
      - name: Push the image
        env:
          ARCHITECTURE: ${{ matrix.architecture }}
          GH_TOKEN: ${{ github.token }}
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}-$ARCHITECTURE
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker tag tidegate "$image"
          docker push "$image"

  release:
    needs: [binaries, image]
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: packages-*
          merge-multiple: true
      - name: Give the images of both architectures one name
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
      - name: Create a draft release
        run: |
          sha256sum -- *.tar.gz *.deb *.crate >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --verify-tag \
            --notes "CHANGELOG.md says what you must know to upgrade." ./*.tar.gz ./*.sha256 ./*.deb ./*.crate SHA256SUMS
