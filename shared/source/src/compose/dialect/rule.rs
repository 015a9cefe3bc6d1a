//! The rule of a Traefik router, as far as it is about host names and paths.

/// Of parentheses within each other.
const MAX_DEPTH: usize = 8;
/// Of the alternatives of one rule.
const MOST: usize = 100;

/// One way to match a rule.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Match {
    /// `None` for any.
    pub(super) host: Option<String>,
    pub(super) path: Option<String>,
    /// The paths that must not match.
    pub(super) excluded: Vec<String>,
}

/// `None` if the rule asks for anything else, or is not valid.
pub(super) fn parse(rule: &str) -> Option<Vec<Match>> {
    let mut parser = Parser(rule);
    parser.alternatives(0).filter(|_| parser.0.trim().is_empty())
}

/// Has the rest of the text.
struct Parser<'a>(&'a str);

impl<'a> Parser<'a> {
    fn eat(&mut self, token: &str) -> bool {
        self.0.trim_start().strip_prefix(token).map(|rest| self.0 = rest).is_some()
    }

    fn alternatives(&mut self, depth: usize) -> Option<Vec<Match>> {
        let mut all = self.conjunction(depth)?;
        while self.eat("||") && all.len() <= MOST {
            all.extend(self.conjunction(depth)?);
        }
        (all.len() <= MOST).then_some(all)
    }

    fn conjunction(&mut self, depth: usize) -> Option<Vec<Match>> {
        let mut all = self.term(depth)?;
        while self.eat("&&") {
            let next = self.term(depth).filter(|next| next.len() * all.len() <= MOST)?;
            all = all.iter().flat_map(|one| next.iter().map(|other| one.and(other))).collect::<Option<_>>()?;
        }
        Some(all)
    }

    fn term(&mut self, depth: usize) -> Option<Vec<Match>> {
        if depth > MAX_DEPTH {
            return None;
        }
        if self.eat("!") {
            let only_path = |one: Match| one.path.filter(|_| one.host.is_none() && one.excluded.is_empty());
            let excluded = self.term(depth + 1)?.into_iter().map(only_path).collect::<Option<_>>()?;
            return Some(vec![Match { excluded, ..Match::default() }]);
        }
        if self.eat("(") {
            return self.alternatives(depth + 1).filter(|_| self.eat(")"));
        }
        let (name, rest) = self.0.split_once('(')?;
        self.0 = rest;
        let mut all = Vec::new();
        while all.is_empty() || self.eat(",") && all.len() <= MOST {
            let argument = self.text()?;
            all.push(match name.trim() {
                "Host" => Match { host: Some(argument.to_ascii_lowercase()), ..Match::default() },
                "HostRegexp" => Match::default(),
                "Path" | "PathPrefix" => Match { path: Some(argument.to_owned()), ..Match::default() },
                _ => return None,
            });
        }
        self.eat(")").then_some(all)
    }

    fn text(&mut self) -> Option<&'a str> {
        let quote = ["`", "\"", "'"].into_iter().find(|quote| self.eat(quote))?;
        let (text, rest) = self.0.split_once(quote)?;
        self.0 = rest;
        Some(text)
    }
}

impl Match {
    fn and(&self, other: &Self) -> Option<Self> {
        let one_of = |one: &Option<String>, other: &Option<String>| match (one, other) {
            (Some(one), Some(other)) if one != other => None,
            _ => Some(one.clone().or(other.clone())),
        };
        let excluded = [self.excluded.clone(), other.excluded.clone()].concat();
        Some(Self { host: one_of(&self.host, &other.host)?, path: one_of(&self.path, &other.path)?, excluded })
    }
}
