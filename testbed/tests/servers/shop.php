<?php
// `?put=KEY` stores a key in PostgreSQL and as an upload, for which nothing declares a volume. Both lists follow.
$db = new PDO('pgsql:');
$db->exec('CREATE TABLE IF NOT EXISTS keys (key text PRIMARY KEY)');
if (isset($_GET['put'])) {
    $db->prepare('INSERT INTO keys VALUES (?) ON CONFLICT DO NOTHING')->execute([$_GET['put']]);
    is_dir('uploads') || mkdir('uploads');
    file_put_contents('uploads/' . basename($_GET['put']) . '.jpg', 'photo');
}
echo 'rows ', implode(' ', $db->query('SELECT key FROM keys ORDER BY key')->fetchAll(PDO::FETCH_COLUMN)), "\n";
echo 'uploads ', implode(' ', array_map(fn($path) => basename($path, '.jpg'), glob('uploads/*'))), "\n";
