//! The checker finds planted mistakes, and accepts the ways in which docs write correct commands.

use std::fs;

use expect_test::expect;

const GUIDE: &str = "# Guide\n\n## Scale to zero (`sleep_after`)\n\n## Limits\n\n## Limits\n\n```sh\n# Comment\n```\n";

/// The mistakes in a repository with `docs/guide.md` and this file.
fn mistakes_in(name: &str, text: &str) -> String {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir(root.path().join("docs")).unwrap();
    fs::write(root.path().join("docs/guide.md"), GUIDE).unwrap();
    fs::write(root.path().join(name), text).unwrap();
    super::mistakes(root.path(), &super::files(root.path())).join("\n")
}

#[test]
fn correct_docs_pass() {
    let page = r#"# Own heading

[a](guide.md), [b](guide.md#scale-to-zero-sleep_after), [c](../docs/guide.md#limits-1), [d](#own-heading),
[e](https://example.org/gone.md), `[not a link](gone.md)`, docs/guide.md#limits.

Run `pontoon env`, `pontoon env set`, `pontoon deploy --canary`, `pontoon maintenance on|off`, `pontoon ROLE join`,
`pontoon logs [--follow]` or `pontoon scale
web=N --app <name>`. `pontoon.toml` and `git push pontoon main` are not calls.

```sh
pontoon deploy --app shop   # --not-a-flag
PONTOON_URL=x sudo pontoon agent join ADDR \
    --token "$(pontoon token create --role agent)" --site SITE
pontoon backup download - | ssh vault 'cat > backup.age' && pontoon status -o json > status.json 2>&1
pontoon env import - <.env; pontoon run 'ls | wc -l'
pontoon pool create …
pontoon host list …
pontoon help --all
```

```console
$ pontoon version
pontoon 0.1.0
```
"#;
    assert_eq!(mistakes_in("docs/page.md", page), "");
}

#[test]
fn broken_links_are_reported_with_file_and_line() {
    let page = "[a](gone.md) and `code\nover two lines` [b](guide.md#comment)\n\n![c](#nowhere) [d](guide.md#limits-2)\n\n[e]: ../gone\n";
    expect![[r#"
        docs/page.md:1: gone.md: there is no such file
        docs/page.md:2: guide.md#comment: there is no such heading
        docs/page.md:4: #nowhere: there is no such heading
        docs/page.md:4: guide.md#limits-2: there is no such heading
        docs/page.md:6: ../gone: there is no such file"#]]
    .assert_eq(&mistakes_in("docs/page.md", page));
}

#[test]
fn wrong_command_lines_are_reported_with_file_and_line() {
    let page = r#"`pontoon ship`, `pontoon env sett`, `pontoon release list APP`,
`pontoon maintenance on|maybe`, `pontoon logs [--folow]`

```sh
pontoon app create
pontoon env
pontoon scale 3 --memory lots
pontoon scale N --app NAME \
  --memroy 1G
cat key | sudo pontoon env import - --ass KEY
echo "$(pontoon token make)"
pontoon deploy --preview --canary 10%
pontoon host list … --wide
```

    $ pontoon staus
"#;
    expect![[r#"
        README.md:1: `pontoon env sett`: unrecognized subcommand 'sett'
        README.md:1: `pontoon release list APP`: unexpected argument 'APP' found
        README.md:1: `pontoon ship`: unrecognized subcommand 'ship'
        README.md:2: `pontoon logs [--folow]`: unexpected argument '--folow' found
        README.md:2: `pontoon maintenance on|maybe`: invalid value 'maybe' for '<STATE>' [possible values: on, off]
        README.md:5: `pontoon app create`: the following required arguments were not provided: <NAME>
        README.md:6: `pontoon env`: a subcommand is missing
        README.md:7: `pontoon scale 3 --memory lots`: invalid value 'lots' for '--memory <MEMORY>': "lots" is not an amount of memory or disk space; write for example 256M or 1G
        README.md:8: `pontoon scale N --app NAME   --memroy 1G`: unexpected argument '--memroy' found
        README.md:10: `cat key | sudo pontoon env import - --ass KEY`: unexpected argument '--ass' found
        README.md:11: `echo "$(pontoon token make)"`: unrecognized subcommand 'make'
        README.md:12: `pontoon deploy --preview --canary 10%`: the argument '--preview' cannot be used with '--canary <SHARE>'
        README.md:13: `pontoon host list … --wide`: unexpected argument '--wide' found
        README.md:16: `$ pontoon staus`: unrecognized subcommand 'staus'"#]].assert_eq(&mistakes_in("README.md", page));
}

#[test]
fn wrong_references_in_source_strings_are_reported() {
    let source = r#"bail!("see docs/guide.md#limits, and run `pontoon ps --app {app}`");
bail!("see docs/guide.md#quota or (docs/gone.md).");
bail!("run `pontoon port add \
       --app {app}`");
"#;
    expect![[r#"
        main.rs:2: docs/gone.md: there is no such file
        main.rs:2: docs/guide.md#quota: there is no such heading
        main.rs:3: `pontoon port add --app {app}`: unexpected argument '--app' found"#]]
    .assert_eq(&mistakes_in("main.rs", source));
}

#[test]
fn synonyms_are_reported_except_in_the_changelog() {
    let page = "`pontoon domain add`, `pontoon domain create`";
    expect!["README.md:1: `pontoon domain add`: 'add' is a synonym of 'create'"]
        .assert_eq(&mistakes_in("README.md", page));
    assert_eq!(mistakes_in("CHANGELOG.md", page), "");
}
