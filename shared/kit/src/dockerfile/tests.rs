use std::process::Command;

use super::*;

fn old(text: &str) -> Result<ForOldEngine, String> {
    Dockerfile::parse(text).unwrap().for_old_engine("texts")
}

#[test]
fn images_are_renamed_and_stages_are_not() {
    let text = |php: &str, node: &str| {
        format!("FROM {node} AS node\nCOPY --from={php} a b\nFROM node\nCOPY --from=node a b\nRUN php:8\nFROM {php}\n")
    };
    let mut file = Dockerfile::parse(&text("php:8", "node")).unwrap();
    file.rename_images(&["php:8", "node"].map(|name| (name.to_owned(), format!("m/{name}"))).into());
    assert_eq!(file.to_string(), text("m/php:8", "m/node"));
}

#[test]
fn the_text_form_keeps_the_meaning_and_the_line_numbers() {
    let same = [
        "# syntax=docker/dockerfile:1\n\nFROM --platform=$BUILDPLATFORM a\nCOPY --link --parents a b\n",
        "FROM a\nRUN <<ONE cat && cat <<-'TWO'\n# kept \\\n\nARG X\nONE\n\tFROM b\nTWO\n\nUSER b\n",
        "FROM a\nRUN bash -c 'cat <<<x' && echo $((1 <<2)) \"<<CMD\"\nRUN echo \\\\\nUSER a\n",
    ];
    let joined = [
        ("from debian\r\nrun a \\\r\n  # why\r\n\r\n  && b\r\nUSER c", "FROM debian\nRUN a   && b\n\n\n\nUSER c\n"),
        ("#escape = `\nFROM a\nRUN b `\nc\\\nUSER d\n", "# escape=`\nFROM a\nRUN b c\\\n\nUSER d\n"),
        ("FROM a\nRUN cat << EOF\r\nx\r\nEOF\r\nRUN b \\", "FROM a\nRUN cat << EOF\nx\nEOF\nRUN b\n"),
    ];
    for (text, expected) in same.map(|text| (text, text)).into_iter().chain(joined) {
        assert_eq!(Dockerfile::parse(text).unwrap().to_string(), expected, "{text}");
    }
}

#[test]
fn arguments_get_defaults_and_a_target_ends_the_file() {
    let text = "ARG V=1\nFROM a AS One\narg V W=\"x y\"\nRUN <<EOF\nARG V\nEOF\nFROM b\nARG LATE\n";
    let mut file = Dockerfile::parse(text).unwrap();
    assert!(!file.end_at("two") && file.end_at("one"));
    assert_eq!(file.arguments(), ["V", "W"].into());
    file.set_default("V", "2");
    assert_eq!(file.to_string(), "ARG V=1 V=2\nFROM a AS One\nARG V W=\"x y\" V=2\nRUN <<EOF\nARG V\nEOF\n");
}

#[test]
fn what_no_host_builds_is_refused_with_its_line() {
    for (text, line, part) in [
        ("FROM a\nRUN --mount=type=ssh x", 2, "type=secret"),
        ("FROM a\nRUN \\\n --network=host x", 2, "own network"),
        ("FROM a\nRUN a\n  && b", 3, "\"&&\" is not an instruction"),
        ("#!/bin/x\n# syntax=other/frontend\nFROM a", 2, "use docker/dockerfile:1"),
        ("// syntax=other/frontend\nFROM a", 1, "not an instruction"),
        ("FROM a\nRUN <<EOF\nx\nEOF \n", 2, "remove the spaces"),
        ("# a\rFROM a\r", 1, "end in CR"),
        ("# soon\n", 1, "no FROM"),
    ] {
        let error = Dockerfile::parse(text).unwrap_err();
        assert!(error.starts_with(&format!("line {line}: ")) && error.contains(part), "{text}: {error}");
    }
}

#[test]
fn an_old_engine_gets_equivalents_and_buildkit_only_where_it_must() {
    let stages = "FROM x:$V AS base\nFROM base AS Build\nFROM build AS tools\nRUN <<EOF\n#!/bin/x\nEOF\nFROM y\n";
    for (text, expected, needs_buildkit) in [
        ("# syntax=docker/dockerfile:1\nFROM --platform=${BUILDPLATFORM} a\n", Some("\nFROM a\n"), false),
        ("FROM a\nCOPY --link --chown=1:1 --from=b /x /y", Some("FROM a\nCOPY --chown=1:1 --from=b /x /y\n"), false),
        ("FROM --platform=linux/arm64 a\nHEALTHCHECK --interval=5s CMD x\n", None, false),
        ("FROM a\nRUN --mount=type=cache,id=$A,target=/c --mount=type=secret,id=b x\n", None, true),
        ("FROM a\nCOPY --chmod=755 x y\n", None, true),
        ("FROM a:1-$TARGETARCH\n", None, true),
        (
            &format!("{stages}COPY --from=build /a /a\n"),
            Some("FROM x:$V AS base\nFROM base AS Build\n\n\n\n\nFROM y\nCOPY --from=build /a /a\n"),
            false,
        ),
        ("FROM a\nFROM b\nFROM c\nCOPY --from=0 /a /a\n", None, true),
        ("FROM a\nFROM c\nCOPY --from=0 /a /a\n", None, false),
        ("ARG M\nFROM a AS dev\nFROM a AS live\nFROM $M\n", None, true),
    ] {
        let found = old(text).unwrap();
        assert_eq!((&*found.text, found.needs_buildkit), (expected.unwrap_or(text), needs_buildkit), "{text}");
    }
}

#[test]
fn a_script_in_a_heredoc_does_the_same_on_an_old_engine() {
    for (instruction, expected) in [
        ("RUN <<-EOF\n\t# it's\n\tx='a\\nb%s'\n\tprintf %s \"$x\" \\\n\t'1'\n\tEOF", ("a\\nb%s1", Some(0))),
        ("RUN <<EOF\nset -e\nprintf a\n(exit 3)\nprintf b\nEOF", ("a", Some(3))),
        ("RUN x=1; cat <<A - && cat <<'B'\n$x\nA\n$x \\c\nB", ("1\n$x \\c\n", Some(0))),
    ] {
        let text = old(&format!("FROM a\n{instruction}")).unwrap().text;
        let [_, line] = text.lines().collect::<Vec<_>>()[..] else { panic!("{text}") };
        for shell in ["sh", "bash"] {
            let output = Command::new(shell).args(["-c", line.strip_prefix("RUN ").unwrap()]).output().unwrap();
            assert_eq!((&*String::from_utf8_lossy(&output.stdout), output.status.code()), expected, "{line}");
        }
    }
}

#[test]
fn files_in_heredocs_come_from_an_image_on_an_old_engine() {
    let found = old("FROM a\nADD --chown=b <<-'ONE' <<TWO /etc/\n\t$x\n\tONE\ny\nTWO\n").unwrap();
    assert_eq!(found.text, "FROM a\nCOPY --chown=b --from=texts 0/ONE 1/TWO /etc/\n");
    assert_eq!(found.heredocs, [("0/ONE".into(), "$x\n".into()), ("1/TWO".into(), "y\n".into())]);
}

#[test]
fn an_old_engine_refuses_what_has_no_equivalent() {
    for (instruction, part) in [
        ("COPY --parents a b", "`COPY --parents`"),
        ("COPY --chmod=+x a b", "--chmod=+x"),
        ("RUN --network=none a", "--network=none"),
        ("RUN --mount=type=secret,id=a,env=A b", "env=A"),
        ("RUN --mount=type=cache,target=$HOME/.cache b", "$HOME"),
        ("RUN <<EOF\n#!/usr/bin/python3\nEOF", "#!"),
        ("RUN <<EOF\nx\nEOF\nSHELL [\"python3\", \"-c\"]", "this heredoc"),
        ("COPY <<EOF /a\n$V\nEOF", "<<'EOF'"),
        ("COPY a <<EOF /b/\nx\nEOF", "other sources"),
    ] {
        let error = old(&format!("FROM a\n{instruction}")).unwrap_err();
        assert!(error.starts_with("line 2: ") && error.contains(part) && error.ends_with("23 or later"), "{error}");
    }
}

#[test]
fn every_way_to_name_an_image_is_found() {
    let images = |text: &str| {
        let mut file = Dockerfile::parse(text).unwrap();
        let found = file.pin_images(&[("GIVEN".to_owned(), "given".to_owned())].into())?;
        assert!(file.instructions.iter().all(|one| one.name != "FROM" || !one.rest.contains('$')), "{file}");
        Ok::<_, String>(Vec::from_iter(found).join(" "))
    };
    for (text, expected) in [
        ("FROM a AS One\nFROM one\nCOPY --from=one . .\nCOPY --from=0 . .\nCOPY --from=7 . .", "7 a"),
        ("ARG A=x\nARG GIVEN=no B=\"$A/y\"\nFROM ${B}:${C:-$GIVEN}${A:+-slim}", "x/y:given-slim"),
        ("FROM later\nFROM b AS later\nARG A=c\nFROM ${A:-d}", "b d later"),
        ("FROM a\nRUN --mount=type=bind,\"FROM=b\",target=/b true\nONBUILD COPY --fr\\om='c' . .", "a b c"),
        ("FROM a\nCOPY --chown=1 \u{b}--from=b . .\nRUN echo from=c", "a b"),
        ("FROM a\nRUN cat <<END\nFROM b\nCOPY --from=c . .\nEND", "a b c"),
    ] {
        assert_eq!(images(text).as_deref(), Ok(expected), "{text}");
    }
    for text in ["FROM ${A#x}", "ARG B=${A#x}\nFROM a$B", "FROM $NOTHING", "FROM a\nCOPY --from=$A . ."] {
        assert!(images(text).unwrap_err().contains("names no image"), "{text}");
    }
}

#[test]
fn no_source_of_an_add_stays_a_url() {
    let relayed = |lines: &str| {
        let mut file = Dockerfile::parse(&format!("FROM a\n{lines}")).unwrap();
        file.relay_downloads(&[].into(), "R").map(|_| file.to_string().lines().last().unwrap().to_owned())
    };
    for (lines, expected) in [
        ("ADD --chown=1 https://x/$V.tar b /c/", "ADD --chown=1 R/https/x/$V.tar ./b /c/"),
        ("ARG U=http://x/y\nADD $U \"http://x/z\" /", "ADD R/http/x/y R/http/\"x/z\" /"),
        ("ADD $OF_THE_BASE /", "ADD ./$OF_THE_BASE /"),
        (r#"ADD ["\u0068ttp://x/a b", "/"]"#, r#"ADD ["R/http/x/a b","/"]"#),
    ] {
        assert_eq!(relayed(lines).as_deref(), Ok(expected));
    }
    for lines in ["ADD https://x/y.git#main /", "ADD git@x:y /", "ONBUILD ADD http://x/y /"] {
        assert!(relayed(lines).unwrap_err().starts_with("line 2: "), "{lines}");
    }
}

#[test]
fn only_a_file_that_adds_no_commands_to_one_tag_has_a_tag_to_follow() {
    for (text, expected) in [
        ("FROM ghost:5\n", Some("ghost:5")),
        ("FROM --platform=linux/arm64 nginx AS web\nCOPY . /srv\nEXPOSE 80\n", Some("nginx")),
        ("FROM debian\nRUN apt-get update\n", None),
        ("FROM a\nFROM b\n", None),
        ("ARG TAG\nFROM a:$TAG\n", None),
        ("FROM ghost:5@sha256:ab\n", None),
        ("FROM scratch\nCOPY app /\n", None),
    ] {
        assert_eq!(Dockerfile::parse(text).unwrap().only_tag(), expected, "{text}");
    }
}

#[test]
fn volumes_are_those_of_the_last_stage_in_both_forms() {
    let file = Dockerfile::parse("FROM a\nVOLUME /old\nFROM b\nVOLUME /c /d\nVOLUME [\"/a\", \"/b\"]\n").unwrap();
    assert_eq!(file.volumes(), ["/a", "/b", "/c", "/d"]);
}
