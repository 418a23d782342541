# Keeps the files of a release with the run. It publishes nothing.
name: release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
permissions:
  contents: read
jobs:
  release:
    uses: ./.github/workflows/run.yml
    with:
      command: .ci/install release && PATH="$PWD/target/clients/cargo-deb/bin:$PATH" cargo xtask release
      artifacts: target/dist
