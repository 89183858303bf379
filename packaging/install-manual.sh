#!/bin/sh
# Usage: install-manual.sh DIRECTORY
# Installs the users' pages of the manual, which messages cite by their paths, such as
# docs/configuration.md. They keep those paths, so the links between them work, as do those to
# example files.
set -eu
mkdir -p "$1"
directory=$(cd "$1" && pwd)
cd "$(dirname "$0")/.."
# An earlier release may have had other pages.
rm -f "$directory"/docs/*.md "$directory"/docs/dev/*.md
examples=$(grep -oh '\.\./examples/[^)#]*' docs/*.md bindings/*/README.md | cut -c 4- | grep -v README)
# The recipes of this page link to their files from within examples/.
recipes=examples/integrations/README.md
examples="$examples $recipes $(grep -oE '\]\([a-z]+/[^)#]+' $recipes | sed 's|^](|examples/integrations/|')"
for file in README.md CHANGELOG.md CONTRIBUTING.md SECURITY.md docs/*.* docs/dev/* bindings/*/README.md $examples; do
    mkdir -p "$directory/$(dirname "$file")"
    install -m 644 "$file" "$directory/$file"
done
