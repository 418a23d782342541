# Runs one command on x86-64 and on ARM. CONTRIBUTING.md describes the workflows that call it.
name: run
on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      artifacts:
        description: A directory to keep with the run
        type: string
        default: ""
permissions:
  contents: read
jobs:
  run:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # `.ci/install` needs Debian 12, micromamba and root. The tests create mounts and network namespaces.
    container:
      image: mambaorg/micromamba:2-debian12
      options: --user root --privileged --init
    env:
      CARGO_TARGET_DIR: target
      SYNOD_ADVISORY_DB: https://github.com/rustsec/advisory-db
    steps:
      # First, because a checkout without git has no history.
      - name: Install git, Python and the compilers
        run: |
          apt-get update -qq
          DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
            build-essential ca-certificates git procps python3-venv
          git config --system --add safe.directory '*'
          micromamba create -y -q -p /opt/languages -c conda-forge \
            rust=1.100 python=3.15 go=1.27 openjdk=25 maven=3.10 nodejs=26
          echo /opt/languages/bin >>"$GITHUB_PATH"
      - uses: actions/checkout@v6
        with:
          # The tests build released versions.
          fetch-depth: 0
          persist-credentials: false
      - run: ${{ inputs.command }}
      - if: inputs.artifacts != ''
        uses: actions/upload-artifact@v6
        with:
          name: synod-${{ runner.arch }}
          path: ${{ inputs.artifacts }}
          if-no-files-found: error
