//! The commands with which frameworks create and change their tables.

/// A file of the framework, a file or folder with migrations, and the command that runs them.
const COMMANDS: [(&str, &str, &str); 8] = [
    ("manage.py", "manage.py", "python manage.py migrate"),
    ("config/database.yml", "db/schema.rb", "bundle exec rails db:prepare"),
    ("Gemfile", "db/migrate", "bundle exec rake db:migrate"),
    ("artisan", "database/migrations", "php artisan migrate --force"),
    ("bin/console", "migrations", "php bin/console doctrine:migrations:migrate --no-interaction"),
    ("migrations/alembic.ini", "migrations", "flask db upgrade"),
    ("alembic.ini", "alembic.ini", "alembic upgrade head"),
    ("package.json", "prisma/migrations", "npx prisma migrate deploy"),
];

/// `has` says whether the app has a file or folder.
pub fn command(has: &dyn Fn(&str) -> bool) -> Option<&'static str> {
    COMMANDS.into_iter().find(|(framework, migrations, _)| has(framework) && has(migrations)).map(|(.., line)| line)
}
