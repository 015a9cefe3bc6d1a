#!/bin/bash
# Builds a Ruby app: the Gemfile's gems into /app/vendor/bundle, then the files for browsers.
#
# PONTOON_SITE    Jekyll makes a site in this folder, and only files are served
set -euo pipefail
# shellcheck source=../build-lib.sh source-path=SCRIPTDIR
. /pontoon/build-lib.sh

# Bundler keeps downloads there, and what it has compiled.
! has_cache || export BUNDLE_USER_CACHE=$cache/bundler BUNDLE_GLOBAL_GEM_CACHE=true

# Gemfiles name a patch of Ruby, and Debian has another one with the same features.
allow_any_patch() {
    # Without this section, the Gemfile names no version at all.
    if [ -f Gemfile.lock ] && ! grep -q '^RUBY VERSION' Gemfile.lock; then return; fi
    printf '\nruby "~> %s.0"\n' "${ruby%.*}" >>Gemfile
    [ ! -f Gemfile.lock ] || sed -i "s/^   ruby [0-9].*/   ruby $ruby/" Gemfile.lock
}

# Lock files that were made on a Mac or on Windows may not know this system.
add_platform() {
    local platform
    platform=$(ruby -e 'print Gem::Platform.local')
    if grep -qE "^  (ruby|${platform%-gnu}(-gnu)?)[[:space:]]*$" Gemfile.lock; then return; fi
    step "Adding the platform $platform to Gemfile.lock"
    bundle lock --add-platform "$platform" 2>&1 | indent ||
        fail "Gemfile.lock is not for $platform: run 'bundle lock --add-platform ${platform%-gnu}', and deploy again"
}

install_gems() {
    # Ruby does not read a Gemfile with a byte-order mark.
    sed -i $'1s/^\xEF\xBB\xBF//' Gemfile
    allow_any_patch
    if [ -f Gemfile.lock ]; then
        # The version of Bundler that made the file: this one would look for that, now and whenever the app starts.
        sed -i '/^BUNDLED WITH/,+1d' Gemfile.lock
        add_platform
        export BUNDLE_FROZEN=true
    else
        note "no Gemfile.lock: installing the newest gems that the Gemfile allows"
    fi
    step "Installing gems with bundle install"
    bundle install 2>&1 | indent || fail "Bundler could not install the gems; its message is above"
    # Since version 4, an installation leaves BUNDLE_BIN empty, and a command such as `puma` would not be found.
    if ruby -r bundler -e 'exit Bundler::VERSION.to_i >= 4'; then
        bundle binstubs --all --force 2>&1 | indent || fail "Bundler could not write the gems' commands; see above"
    fi
    rm -rf vendor/bundle/ruby/*/cache
}

# Makes the files for browsers: with a task of Rails and others, which must run without the app's secrets, or else with npm.
make_assets() {
    export SECRET_KEY_BASE_DUMMY=1 SECRET_KEY_BASE=not-needed-to-build
    local tasks='' log
    log=$(mktemp)
    if [ -f Rakefile ] && ! tasks=$(bundle exec rake --prereqs 2>"$log"); then
        note "rake cannot load the Rakefile, so none of its tasks is run:"
        head -n 5 "$log" | indent
    fi
    if [[ $tasks = *'rake assets:precompile'* ]]; then
        prepare_front_end
        step "Running rake assets:precompile"
        bundle exec rake assets:precompile 2>&1 | indent || fail "rake assets:precompile failed; its output is above"
    else
        build_front_end
    fi
}

ruby=$(ruby -e 'print RUBY_VERSION')
use_toolchain Ruby "$ruby" "$(ruby -e 'print RbConfig::CONFIG["prefix"]')"
run_hook pre_compile
[ "${PONTOON_INSTALLER:?}" = bundler ] || fail "there is no Gemfile"
install_gems
if [ -n "${PONTOON_SITE:-}" ]; then
    export JEKYLL_ENV=production
    if ! run_command; then
        step "Building the site with jekyll build"
        bundle exec jekyll build --destination "$PONTOON_SITE" 2>&1 | indent || fail "jekyll build failed; its output is above"
    fi
    run_hook post_compile
    # Only files are served.
    rm -rf vendor/bundle
else
    # Folders that Rails writes to, and git leaves out if they are empty.
    [ ! -f config/application.rb ] || mkdir -p log tmp/pids
    if [ -z "${PONTOON_COMMAND-}" ]; then
        make_assets
    else
        build_front_end
        run_command
    fi
    run_hook post_compile
fi
keep_previous_assets
finish
