# Daily, because an advisory can appear without a commit.
name: audit
on:
  schedule:
    - cron: "43 4 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  audit:
    uses: ./.github/workflows/run.yml
    with:
      command: .ci/run audit
