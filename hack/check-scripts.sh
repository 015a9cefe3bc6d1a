#!/usr/bin/env bash
# Runs shellcheck on every shell script and ruff on every Python file, also those that are not committed yet. Files are
# recognized by their extension or their first line; those in hack/unchecked-scripts.txt are left out. actionlint checks the workflows.
# mypy checks Python source, but no tests, no examples, and nothing in hack/untyped-scripts.txt.
set -euo pipefail
cd "$(dirname "$0")/.."
# Pinned, since new versions bring new rules.
ruff=$(hack/venv.sh ruff ruff==0.17.8)/bin/ruff
mypy=$(hack/venv.sh mypy mypy==2.5.0)/bin/mypy

readonly shell_shebang='^#!.*[/ ](ba|da)?sh( |$)' python_shebang='^#!.*[/ ]python[0-9.]*( |$)'
files=$(git -c core.quotePath=false ls-files --cached --others --exclude-standard | grep -vxFf hack/unchecked-scripts.txt)
shell=() python=()
while IFS= read -r file; do
    # Deleted, but not committed yet.
    [ -f "$file" ] || continue
    # The status is that of a file without a line break.
    IFS= read -r -n 100 first <"$file" || true
    if [[ $file == *.sh || $first =~ $shell_shebang ]]; then
        shell+=("$file")
    elif [[ $file == *.py || $first =~ $python_shebang ]]; then
        python+=("$file")
    fi
done <<<"$files"

status=0
shellcheck --external-sources "${shell[@]}" || status=1
"$ruff" check --quiet --no-cache "${python[@]}" || status=1
mapfile -t typed < <(printf '%s\n' "${python[@]}" | grep -vE '^(testbed|examples)/|(^|/)(tests/|test[-_])' |
    grep -vxFf hack/untyped-scripts.txt)
# One at a time, since scripts in different folders may have the same name.
for file in "${typed[@]}"; do
    "$mypy" --strict --follow-imports=silent --no-error-summary --cache-dir=/dev/null "$file" || status=1
done
hack/check-workflows.py .github/workflows/*.yml || status=1
if command -v actionlint >/dev/null; then
    actionlint .github/workflows/*.yml || status=1
else
    echo "SKIPPED actionlint: it is not installed"
fi
[ $status != 0 ] || echo "scripts: ${#shell[@]} shell and ${#python[@]} Python files pass, ${#typed[@]} of them with mypy"
exit $status
