use super::*;
use crate::inspect::Files;

fn proposed(files: Files, history: &History) -> Proposal {
    let files = Inspection::from_files(&[files, &[("Procfile", "web: ./serve")]].concat());
    of(&files, &crate::detect(&files, history).unwrap(), history)
}

fn pom(dependencies: &str) -> String {
    format!("<project><dependencies>{dependencies}</dependencies></project>")
}

#[test]
fn databases_follow_from_the_exact_names_of_production_dependencies() {
    let driver = "<dependency><artifactId>postgresql</artifactId></dependency>";
    let h2 =
        |scope| pom(&format!("{driver}<dependency><artifactId>h2</artifactId><scope>{scope}</scope></dependency>"));
    let (mongoose, postgres) = (("package.json", r#"{"dependencies": {"mongoose": "8"}}"#), "postgres DATABASE_URL");
    let cases: &[(Files, &str)] = &[
        (&[("requirements.txt", "psycopg[binary]\nPyMySQL\nredis")], "postgres DATABASE_URL, valkey REDIS_URL"),
        (&[("requirements.txt", "# psycopg\nfakeredis")], ""),
        (&[("package.json", r#"{"dependencies": {"@types/pg": "8"}, "devDependencies": {"pg": "8"}}"#)], ""),
        (&[("package.json", r#"{"dependencies": {"pg": "8", "sqlite3": "5"}}"#)], postgres),
        (&[("package.json", r#"{"dependencies": {"pg": "8", "sqlite3": "5", "mysql2": "3", "redis": "4"}}"#)], ""),
        (&[mongoose, (".example.env", "DB=mongodb://localhost/shop")], "mongodb DB"),
        (&[mongoose, (".env.example", "DB=mongodb://localhost/shop")], "mongodb DB"),
        (&[mongoose, ("pontoon.toml", "[env]\nMONGODB_URI = 'mongodb://elsewhere'")], ""),
        (&[mongoose, ("pontoon.toml", "[env]\nA.service = 'redis'\nB.service = 'redis'")], "valkey A, valkey-2 B"),
        (&[("Gemfile", "group :test do\n gem 'pg'\nend\n# gem 'redis'\ngem 'mysql2'")], "mariadb DATABASE_URL"),
        (&[("Gemfile", "gem 'pg', group: :production\ngem 'redis', group: :test")], postgres),
        (&[("go.mod", "module a\nrequire (\n github.com/jackc/pgx/v5 v5.1.0\n)")], postgres),
        (&[("go.mod", "module a\nrequire github.com/lib/pq v1.0.0 // indirect")], ""),
        (&[("Cargo.toml", "[package]\nname = 'a'\n[dependencies]\nsqlx.features = ['postgres']")], postgres),
        (&[("pom.xml", &h2("test"))], postgres),
        (&[("pom.xml", &h2("runtime"))], ""),
        (&[("pom.xml", &pom(&format!("<!-- {driver} -->")))], ""),
    ];
    for (files, expected) in cases {
        let found = proposed(files, &History::default()).databases;
        let found = Vec::from_iter(found.iter().map(|one| format!("{} {}", one.suffix, one.variable)));
        assert_eq!(found.join(", "), *expected, "{files:?}");
    }
}

#[test]
fn an_app_gets_only_a_database_whose_variable_it_reads() {
    let go = ("go.mod", "module a\nrequire github.com/lib/pq v1.0.0");
    let python = ("requirements.txt", "psycopg2\nredis");
    let mongoose = ("package.json", r#"{"dependencies": {"mongoose": "8"}}"#);
    let postgres = "postgres DATABASE_URL";
    let cases: &[(Files, &str)] = &[
        (&[go, ("a/b.go", "os.Getenv(`STORAGE_URL`) // the database URL")], ""),
        (&[go, ("a/b.go", ""), ("vendor/pq/conn.go", "PGHOST"), (".github/test.yml", "DATABASE_URL")], ""),
        (&[go, ("a/b.go", "os.Getenv(`DATABASE_URL`)")], postgres),
        (&[go, ("a/b.go", "os.Getenv(`PGHOST`)")], postgres),
        (&[go, ("a/b.go", "viper.GetString(`database.url`)")], postgres),
        (&[python, ("a/b/c.py", "env['DATABASE_URL'], env['REDIS_CACHE_LOCATION']")], postgres),
        (&[python, ("a/b/c.py", "class Settings:\n  redis_url: str")], "valkey REDIS_URL"),
        (&[("requirements.txt", "psycopg\ndj-database-url"), ("a.py", "")], postgres),
        (&[("Gemfile", "gem 'rails'\ngem 'pg'\ngem 'redis'"), ("a.rb", "")], "postgres DATABASE_URL, valkey REDIS_URL"),
        (&[mongoose, ("a.js", "const mongodbUri = process.env.MONGO_URI")], "mongodb MONGO_URI"),
    ];
    for (files, expected) in cases {
        let found = proposed(files, &History::default()).databases;
        let found = Vec::from_iter(found.iter().map(|one| format!("{} {}", one.suffix, one.variable)));
        assert_eq!(found.join(", "), *expected, "{files:?}");
    }
    let unread = Inspection::from_files(&[go, ("main.go", "package main")]);
    let notes = crate::detect(&unread, &History::default()).unwrap().notes;
    assert!(notes[0].to_string().contains("lib/pq, but never names DATABASE_URL"), "{notes:?}");
}

#[test]
fn a_second_attempt_proposes_only_what_is_missing() {
    let example = (".env.example", "SECRET_KEY=\nSTRIPE_SECRET_KEY=");
    let files = [("requirements.txt", "Django\npsycopg"), ("manage.py", "env['DATABASE_URL']"), example];
    let first = proposed(&files, &History::default());
    assert_eq!(first.migration.as_deref(), Some("python manage.py migrate"));
    assert_eq!(Vec::from_iter(first.secrets.keys()), ["SECRET_KEY"]);
    assert!(first.databases[0].name(&"a".repeat(AppName::MAX_LEN).parse().unwrap()).is_ok());

    let variables = ["SECRET_KEY", "DATABASE_URL"].map(String::from).into();
    let second = proposed(&files, &History { variables, ..History::default() });
    assert!(second.databases.is_empty() && second.secrets.is_empty() && second.migration.is_none());
}

#[test]
fn an_app_without_a_database_server_migrates_when_it_starts() {
    let start = |more: Files| {
        let files = Inspection::from_files(&[&[("manage.py", ""), ("a/wsgi.py", "application = 1")], more].concat());
        of(&files, &crate::detect(&files, &History::default()).unwrap(), &History::default()).migrating_start
    };
    let django = ("requirements.txt", "django");
    assert!(start(&[django]).unwrap().starts_with("python manage.py migrate && gunicorn"));
    assert_eq!(start(&[("requirements.txt", "django\npsycopg")]), None);
    assert_eq!(start(&[django, ("Procfile", "web: ./serve")]), None);
    assert_eq!(start(&[django, ("pontoon.toml", "[env]\nDATABASE_URL = 'elsewhere'")]), None);
}

#[test]
fn only_a_node_app_migrates_with_npm() {
    let package = ("package.json", r#"{"dependencies": {"pg": "8"}, "scripts": {"start": "a", "migrate": "b"}}"#);
    let migration = |files: Files| {
        let files = Inspection::from_files(files);
        of(&files, &crate::detect(&files, &History::default()).unwrap(), &History::default()).migration
    };
    assert_eq!(migration(&[package]).as_deref(), Some("npm run migrate"));
    assert_eq!(migration(&[package, ("pontoon.toml", "[build]\nruntime = 'python'"), ("app.py", "app = 1")]), None);
}

#[test]
fn a_secret_that_is_commented_out_in_the_example_is_generated() {
    let example = (".env.example", "# SECRET_KEY=your-key\r\n# STRIPE_SECRET_KEY=\r\n# Never set JWT_SECRET=a");
    let files = [("requirements.txt", "Django"), ("manage.py", ""), example];
    assert_eq!(Vec::from_iter(proposed(&files, &History::default()).secrets.keys()), ["SECRET_KEY"]);
}
