# shellcheck shell=bash
# What a reader of the manual has installed. The test sets $repo, $target and $python.
PATH="$HOME/target/debug:$target/debug/examples:$(dirname "$(command -v "$python")"):$PATH:/usr/sbin"
for bin in "$target"/clients/*/bin; do PATH+=":$bin"; done
export PYTHONPATH="$repo/sdk/python/src" PYTHONDONTWRITEBYTECODE=1
# In a terminal, Python prints each line at once.
export PYTHONUNBUFFERED=1
export AWS_EC2_METADATA_DISABLED=true
mkdir work && cd work || exit
