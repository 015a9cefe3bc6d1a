//! Checks that paths and links in an archive stay inside the folder that it is unpacked to.

/// Longest path in bytes: common file systems and tools can handle it below any root.
pub(super) const MAX_PATH: usize = 1024;
/// Longest file name in bytes: ext4's limit.
const MAX_NAME: usize = 255;

/// Splits a path into its parts; empty for the root. The error completes "the entry NAME …".
pub(crate) fn inside(bytes: &[u8]) -> Result<Vec<&str>, String> {
    let text = text(bytes)?;
    if text.starts_with('/') {
        return Err("has an absolute path".into());
    }
    let parts: Vec<&str> = text.split('/').filter(|part| !part.is_empty() && *part != ".").collect();
    if parts.contains(&"..") {
        return Err("has `..` in its path".into());
    }
    Ok(parts)
}

/// Checks that a symbolic link at `link` to `target` stays inside the tree.
///
/// `..` is only allowed at the beginning, where it leads up through real folders, since no entry may lie below a link.
/// After a name, it would lead up from wherever a link of that name points.
pub(super) fn link_stays_inside(link: &[&str], target: &[u8]) -> Result<(), String> {
    let text = text(target)?;
    if text.is_empty() {
        return Err("is a link without a target".into());
    }
    if text.starts_with('/') {
        return Err(format!("is a link to the absolute path {text:?}"));
    }
    let parts: Vec<&str> = text.split('/').filter(|part| !part.is_empty() && *part != ".").collect();
    let ups = parts.iter().take_while(|part| **part == "..").count();
    if ups >= link.len() || parts[ups..].contains(&"..") {
        return Err(format!("is a link to {text:?}, which may point outside the source"));
    }
    Ok(())
}

fn text(bytes: &[u8]) -> Result<&str, String> {
    let text = std::str::from_utf8(bytes).map_err(|_| "has a name that is not UTF-8".to_owned())?;
    if text.contains('\0') {
        return Err("has a zero byte in its name".into());
    }
    if text.len() > MAX_PATH || text.split('/').any(|part| part.len() > MAX_NAME) {
        return Err(format!("has a path that is too long ({MAX_PATH} bytes, {MAX_NAME} per name)"));
    }
    Ok(text)
}

/// Normalizes a folder as an inspection names it: without `./` and trailing slashes; empty for the top folder.
pub(super) fn normalized(root: &str) -> &str {
    let root = root.trim_start_matches("./").trim_end_matches('/');
    if root == "." { "" } else { root }
}

/// The same for a path in another platform's file, in which `/` is the top of the source.
pub(super) fn from_top(path: &str) -> &str {
    normalized(path.trim_start_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_inside_are_split() {
        assert_eq!(inside(b"./a//b/"), Ok(vec!["a", "b"]));
        assert_eq!(inside(b"."), Ok(vec![]));
        assert_eq!(inside(b"..a/b.."), Ok(vec!["..a", "b.."]));
    }

    #[test]
    fn paths_outside_are_refused() {
        let long_name = "x".repeat(256);
        let long_path = "x/".repeat(600);
        let cases: [&[u8]; 7] =
            [b"/etc/passwd", b"../x", b"a/../../x", b"a/..", b"\xff", long_name.as_bytes(), long_path.as_bytes()];
        for bad in cases {
            assert!(inside(bad).is_err(), "{}", String::from_utf8_lossy(bad));
        }
    }

    #[test]
    fn links_may_not_leave() {
        for (link, target) in [("a", "b"), ("a/b/c", "../../d"), ("a/b", "../node/bin.js"), ("a", "b/./c")] {
            let parts: Vec<&str> = link.split('/').collect();
            assert_eq!(link_stays_inside(&parts, target.as_bytes()), Ok(()), "{link} -> {target}");
        }
        for (link, target) in
            [("a", "/etc"), ("a", ".."), ("a/b", "../.."), ("a", "b/../c"), ("a", ""), ("a/b/c", "../../..")]
        {
            let parts: Vec<&str> = link.split('/').collect();
            assert!(link_stays_inside(&parts, target.as_bytes()).is_err(), "{link} -> {target}");
        }
    }
}
