# `.ci/run full`, with a job for each area, because a hosted job ends after six hours.
name: full
on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      areas: ${{ steps.list.outputs.areas }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: .ci/run --areas | jq -Rnr '"areas=\(["gate", inputs])"' >>"$GITHUB_OUTPUT"
  area:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        area: ${{ fromJSON(needs.list.outputs.areas) }}
    uses: ./.github/workflows/run.yml
    with:
      command: .ci/run ${{ matrix.area }}
