# shellcheck shell=bash
# Ruby apps. Sourced by images/test.sh.

# As saved on Windows, and locked on a Mac by other versions of Ruby and Bundler. No registry is needed for a gem from a git
# repository; it has a native part.
test_gems() {
    source_with Gemfile $'\xEF\xBB\xBFruby "3.3.0"\ngem "greet", git: "/app/greet"' \
        greet/greet.gemspec 'Gem::Specification.new("greet", "1.0") { |gem|
            gem.summary = gem.author = "x"; gem.files = Dir["ext/*"]; gem.extensions = ["ext/extconf.rb"] }' \
        greet/ext/extconf.rb 'require "mkmf"; create_makefile "greet"' \
        greet/ext/greet.c $'#include <ruby.h>\nvoid Init_greet(void) { rb_define_global_const("GREETING", rb_str_new_cstr("good day")); }'
    git -C "$source/greet" init --quiet
    git -C "$source/greet" add .
    git -C "$source/greet" -c user.name=x -c user.email=x@example.org commit --quiet --message x
    cat >"$source/Gemfile.lock" <<LOCK
GIT
  remote: /app/greet
  revision: $(git -C "$source/greet" rev-parse HEAD)
  specs:
    greet (1.0)

PLATFORMS
  arm64-darwin-23

DEPENDENCIES
  greet!

RUBY VERSION
   ruby 3.3.0p0

BUNDLED WITH
   4.0.3
LOCK
    build ruby-3.3 "$source"
    output_has 'Adding the platform'
    local greeting
    greeting=$("$docker" run --rm "${confined[@]}" -v "$tree:/app" pontoon/run-ruby-3.3:1 bundle exec ruby -r greet -e 'print GREETING')
    [ "$greeting" = 'good day' ] || fail "the gem says '$greeting'"
    pass "ruby: installs and compiles gems, whatever made the lock file"

    source_with Gemfile 'gem "no-such-gem-of-pontoon"'
    build_fails ruby-3.3 "$source" 'Bundler could not install the gems'
}

# Takes Debian's gems in place of RubyGems'.
use_installed_gems() {
    sed -i '/^source/d' "$source/Gemfile"
    mkdir -p "$source/.bundle"
    printf -- '---\nBUNDLE_PATH__SYSTEM: "true"\n' >"$source/.bundle/config"
    in_source bundle lock --local
}

in_source() {
    chown -R "$user:$user" "$source"
    "$docker" run --rm "${confined[@]}" -v "$source:/app" "pontoon/build-$runtime:1" "$@" >/dev/null
}

test_sinatra() {
    rm -rf "$source"
    cp -R "$examples/ruby-sinatra" "$source"
    printf 'map("/slow") { run ->(_) { sleep 2; [200, {}, ["done"]] } }\n' >>"$source/config.ru"
    use_installed_gems
    build "$runtime" "$source"
    # shellcheck disable=SC2016 # expands in the container
    serve_in_group "$runtime" 'bundle exec puma --port $PORT --workers ${WEB_CONCURRENCY:-0}'
    expect_status /up 200
    expect_status /nothing 404
    curl -s "$base/" | grep -q 'release v7' || fail "ruby-sinatra does not say its release"
    # Puma ends as if the signal had killed it.
    stops_well_during /slow 'done' 143
    pass "ruby: ruby-sinatra serves, and lets a request in flight end on SIGTERM"
}

test_rails() {
    source_with Gemfile ''
    in_source rails new . --minimal --skip-git --skip-bundle --force --name=shop
    printf 'gem "%s"\n' rails propshaft puma sqlite3 >"$source/Gemfile"
    use_installed_gems
    build "$runtime" "$source"
    output_has 'Running rake assets:precompile'
    serve_in_group "$runtime" 'env SECRET_KEY_BASE=x bundle exec puma'
    local path
    for path in /up "/assets/$(basename "$tree"/public/assets/application-*.css)"; do
        # Rails redirects to HTTPS.
        expect_status "$path" 301
        [ "$(curl -s -o /dev/null -w '%{http_code}' -H 'X-Forwarded-Proto: https' "$base$path")" = 200 ] || fail "$path is not served"
    done
    stops_well 143
    pass "ruby: a new Rails app makes its assets and serves"
}

test_jekyll() {
    source_with Gemfile 'gem "jekyll"' _config.yml 'title: x' index.md $'---\n---\nGood *day*'
    use_installed_gems
    PONTOON_SITE=_site build "$runtime" "$source"
    grep -q '<em>day</em>' "$tree/_site/index.html" || fail "Jekyll did not make index.html: $output"
    pass "ruby: Jekyll makes a site"
}

test_gems
runtime_with ruby-3.3 jekyll rails ruby-rails-propshaft ruby-sinatra
test_sinatra
test_rails
test_jekyll
test_own_steps_of ruby-3.3 'bundle install' Gemfile ''
