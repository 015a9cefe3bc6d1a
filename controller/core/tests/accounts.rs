//! Accounts, sessions, single sign-on, and the dashboard's address.

use std::time::Duration;

use pontoon_core::RejectedKind::{Conflict, Invalid};
use pontoon_core::command::*;
use pontoon_core::{Outcome, State, view};
use pontoon_model::accounts::*;
use pontoon_model::*;

use crate::common::{World, refused};

pub fn name<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

pub fn email(person: &str) -> Email {
    name(&format!("{person}@example.org"))
}

pub fn provider(url: &str) -> IdentityProvider {
    let (client_id, client_secret, groups_claim) = ("id".into(), "secret".into(), "groups".into());
    IdentityProvider {
        kind: ProviderKind::Oidc,
        url: url.into(),
        client_id,
        client_secret,
        groups_claim,
        trust_emails: false,
        scopes: None,
    }
}

fn address(host: &str) -> ChangeSignIn {
    ChangeSignIn { change: SignInChange::Address(Some(name(host))) }
}

fn rules(groups: &[&str], require_sso: Option<bool>) -> ChangeSignIn {
    let groups = groups.iter().map(|group| (group.to_string(), Roles { admin: true, ..Roles::default() })).collect();
    ChangeSignIn { change: SignInChange::Rules { groups, require_sso, require_totp: None, allow_from: None } }
}

fn sso(subject: &str, group: &str) -> Proof {
    Proof::Sso { provider: "https://id".into(), subject: subject.into(), groups: [group.into()].into() }
}

/// With a host, the app `shop`, an address, and a provider whose group `ops` are admins.
pub fn world() -> World {
    let mut world = World::new();
    (2..=5).for_each(|to| assert!(world.apply(RaiseFeatureLevel { to }).is_ok()));
    world.host("a", "east", MemoryBytes::mib(16_384));
    world.apply(AdoptApiToken { hash: Digest([0; 32]) }).unwrap();
    world.apply(CreateApp { name: name("shop") }).unwrap();
    world.apply(address("pontoon.localhost")).unwrap();
    world.apply(ChangeSignIn { change: SignInChange::Provider(Some(provider("https://id"))) }).unwrap();
    world.apply(rules(&["ops"], None)).unwrap();
    world
}

impl World {
    pub fn change(&mut self, person: &str, change: UserChange) -> Outcome {
        self.apply(ChangeUser { email: email(person), change })
    }

    fn sign_in(&mut self, person: &str, proof: Proof) -> Outcome {
        let token = Digest::of(&self.state.index().to_be_bytes());
        self.apply(SignIn { email: email(person), proof, token, client: "test".into(), from: name("192.0.2.1") })
    }

    fn invite(&mut self, person: &str, admin: bool) -> Proof {
        let (hash, ttl) = (Digest::of(person.as_bytes()), Duration::from_secs(60));
        self.change(person, UserChange::Invite { invitation: hash, ttl, roles: Roles { admin, ..Roles::default() } })
            .unwrap();
        Proof::Invitation { hash, password: "hash".into() }
    }

    /// Returns the first session.
    pub fn person(&mut self, person: &str, admin: bool) -> TokenId {
        let proof = self.invite(person, admin);
        self.sign_in(person, proof).unwrap();
        self.state.tokens_of(&email(person)).last().unwrap().id
    }
}

#[test]
fn an_invitation_expires_for_passwords_and_for_single_sign_on() {
    let mut world = world();
    let late = world.invite("late", true);
    world.tick(Duration::from_secs(61));
    refused(world.sign_in("late", late), Invalid, "has expired");
    refused(world.sign_in("late", sso("1", "")), Invalid, "has expired");
    let link = world.invite("late", true);
    world.sign_in("late", sso("1", "")).unwrap();
    refused(world.sign_in("late", link), Invalid, "already used");
}

#[test]
fn a_new_invitation_has_only_its_own_roles() {
    for wait in [1, 61] {
        let mut world = world();
        world.apply(RaiseFeatureLevel { to: 6 }).unwrap();
        world.invite("guest", true);
        world.tick(Duration::from_secs(wait));
        let link = world.invite("guest", false);
        world.sign_in("guest", link).unwrap();
        assert_eq!(world.state.roles_of(world.state.user(&email("guest")).unwrap()), Roles::default());
    }
}

#[test]
fn the_last_admin_stays() {
    let mut world = world();
    world.person("first", true);
    let second = world.invite("second", true);
    for change in [UserChange::Remove { force: false }, UserChange::SetAdmin(false)] {
        refused(world.change("first", change), Conflict, "the last cluster admin");
    }
    let personal =
        CreateApiToken { hash: Digest([1; 32]), name: "mine".into(), scopes: [Scope::Admin].into(), ttl: None };
    world.change("first", UserChange::CreateToken(personal)).unwrap();
    let id = world.state.api_tokens().next().unwrap().id;
    refused(world.apply(RevokeApiToken { id }), Conflict, "the last admin token");
    world.sign_in("second", second).unwrap();
    world.change("first", UserChange::Remove { force: false }).unwrap();
    assert_eq!(world.state.tokens_of(&email("first")).count(), 0);
}

#[test]
fn the_provider_decides_on_groups_but_brings_no_removed_person_back() {
    let mut world = world();
    let is_admin = |world: &World| world.state.roles_of(world.state.user(&email("dev")).unwrap()).admin;
    world.person("dev", false);
    refused(world.apply(rules(&[], Some(true))), Conflict, "all could be locked out");
    world.sign_in("dev", sso("1", "ops")).unwrap();
    assert!(is_admin(&world));
    refused(world.sign_in("dev", Proof::Password("hash".into())), Invalid, "uses single sign-on");
    refused(world.sign_in("dev", sso("2", "ops")), Invalid, "linked to another account");
    world.apply(rules(&[], Some(true))).unwrap();
    let pending =
        Vec::from_iter(world.state.tokens_of(&email("dev")).map(|token| world.state.roles_behind(token).err()));
    assert_eq!(pending, [Some(Pending::Sso), None]);
    world.sign_in("renamed", sso("1", "other")).unwrap();
    assert!(!is_admin(&world));
    world.change("dev", UserChange::Remove { force: false }).unwrap();
    for (person, subject) in [("dev", "3"), ("renamed", "1")] {
        refused(world.sign_in(person, sso(subject, "ops")), Invalid, "was removed");
    }
}

#[test]
fn the_dashboard_and_an_app_never_have_the_same_name() {
    let mut world = world();
    let domain = |text| AddDomain::new(name("shop"), name(text));
    refused(world.apply(CreateApp { name: name("pontoon") }), Conflict, "the dashboard's host name");
    refused(world.apply(domain("pontoon.localhost/sign-in")), Conflict, "the dashboard's host name");
    world.apply(domain("a.example.org/blog")).unwrap();
    for host in ["shop.localhost", "shop--v3.localhost", "A.example.org:8443"] {
        refused(world.apply(address(host)), Conflict, "belongs to the app shop");
    }
    world.apply(address("shop.example.org")).unwrap();
    refused(world.apply(ChangeSettings { base_domain: "example.org".into() }), Conflict, "the dashboard's host name");
}

#[test]
fn releases_name_the_person_and_a_removed_one_changes_nothing() {
    let (mut world, app) = (world(), name::<AppName>("shop"));
    let session = world.person("dev", false);
    world.build(&app).unwrap();
    world.converge();
    let set = |value: &str| ChangeEnv { app: app.clone(), set: [("A".into(), value.into())].into(), unset: Vec::new() };
    world.apply_as(session, set("1")).unwrap();
    world.converge();
    world.apply(set("2")).unwrap();
    let expected = [None, Some(email("dev")), None];
    assert_eq!(Vec::from_iter(world.state.releases(&app).map(|release| release.settings.user.clone())), expected);
    assert_eq!(Vec::from_iter(world.state.deployments().map(|deployment| deployment.user.clone())), expected);
    world.change("dev", UserChange::Remove { force: false }).unwrap();
    refused(world.apply_as(session, set("3")), Invalid, "your session has ended");
}

/// A change that balancers did not get would leave somebody in an app.
#[test]
fn every_change_of_who_may_visit_gives_the_edge_table_a_new_version() {
    let (mut world, mut changes) = (world(), 0);
    world
        .apply(SetAccess { app: name("shop"), access: Access { members: true, ..Access::default() }, after: None })
        .unwrap();
    for step in 0..600u32 {
        let [kind, who, flag, ..] = Digest::of(&step.to_be_bytes()).0;
        let (person, flag, before) =
            (["a", "b", "c"][usize::from(who % 3)], flag % 3 == 0, view::edge_table(&world.state));
        let (invitation, ttl, project) = (Digest([1; 32]), Duration::from_secs(3600), name("team"));
        // Many are refused.
        let _ = match kind % 12 {
            0 => world.change(person, UserChange::Invite { invitation, ttl, roles: Roles::default() }),
            1 => world.change(
                person,
                if flag {
                    UserChange::Remove { force: true }
                } else {
                    UserChange::Reset { invitation, ttl, totp: true }
                },
            ),
            2 => world.change(person, UserChange::SetRole { project, role: flag.then_some(Role::Viewer), force: true }),
            3 => world.apply(RevokeApiToken { id: world.state.api_tokens().last().unwrap().id }),
            4 => world.apply(ChangeSignIn {
                change: SignInChange::Rules {
                    groups: [].into(),
                    require_sso: None,
                    require_totp: Some(flag),
                    allow_from: None,
                },
            }),
            5 => world.apply(AddToProject {
                project: if flag { project } else { name("default") },
                app: name("shop"),
                create: false,
                keep: true,
                env: [].into(),
            }),
            6 => world.apply(DestroyProject { project, volumes: true }),
            7 => world.apply(CreateProject { project, copy: None }),
            _ => world.sign_in(person, sso(person, if flag { "ops" } else { "" })),
        };
        let after = view::edge_table(&world.state);
        assert!(after.entries == before.entries || after.version > before.version, "step {step}");
        assert_eq!(
            view::edge_table(&State::from_records(world.state.to_records().map(Result::unwrap)).unwrap()),
            after
        );
        changes += u32::from(after.entries != before.entries);
    }
    assert!(changes > 100, "{changes}");
}
